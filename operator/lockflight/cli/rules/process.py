"""``process``: writes the whole release process of a company, checks it, has it approved, and rehearses it."""

import os
import shlex
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import click

from lockflight.api.common import counted
from lockflight.api.kinds import BY_NAME
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.builders.process_template import write_setup
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.approvals.decide import rule as rule_commands
from lockflight.cli.commands import Group
from lockflight.cli.options import DURATION, RoleType, comment_option, helm_option, unresolved_root_option, yes_option
from lockflight.cli.rules.process_names import unknown_names
from lockflight.cli.rules.process_options import ROLES, company_from
from lockflight.cli.rules.process_sources import (
    Roles,
    Source,
    contradictions,
    list_rules,
    parse_source,
    read_cluster,
    read_files,
    roles_without_members,
    rules_after_applying,
)
from lockflight.insight.rules.process.conflicts import RuleConflict, find_conflicts
from lockflight.insight.rules.process.rehearsal import rehearse as rehearsed
from lockflight.insight.rules.process.rules import PendingRule, Process, Rule, name_of
from lockflight.memory import files
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError, UnreachableError
from lockflight.operations.common.objects import list_all, wait_for
from lockflight.policy.calendar.times import InvalidTime
from lockflight.writers.notes import note

_offline_option = click.option("--offline", is_flag=True, help="Do not compare the files with a cluster.")


@click.group(cls=Group)
def process() -> None:
    """Set up the whole release process of a company, and check it for conflicts.

    docs/process.md leads through it, with a rehearsal on the embedded cluster.
    """


@dataclass(frozen=True, slots=True)
class _Report:
    """What is wrong with a process, and what remains to be done."""

    findings: Sequence[RuleConflict]
    commands: Sequence[str]
    """They apply the files that differ from the cluster."""
    pending: Sequence[PendingRule]

    @property
    def conflicts(self) -> list[RuleConflict]:
        return [each for each in self.findings if each.is_conflict]


@process.command()
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--team",
    "teams",
    required=True,
    multiple=True,
    metavar="NAME[=APPLICATION,…]",
    help="A team, which gets a stack of five environments; repeat. By default, its one application has its name.",
)
@click.option("--time-zone", metavar="ZONE", help="IANA time zone of all dates. [default: that of this machine]")
@click.option("--country", metavar="CODE", help="Whose public holidays apply, such as US or DE-HE. [default: none]")
@click.option(
    "--first-release",
    metavar="DATE",
    help="A day on which a train goes to production; the next follow every four weeks. [default: a Tuesday in two to "
    "three weeks]",
)
@click.option(
    "--freeze",
    metavar="MM-DD..MM-DD",
    default="12-20..01-03",
    show_default=True,
    help="First and last day of the year-end freeze.",
)
@click.option(
    "--approvals",
    type=click.IntRange(1, 8),
    default=2,
    show_default=True,
    help="How many members of the CAB approve a change or a rule. A change of high risk needs one more.",
)
@click.option(
    "--group",
    "groups",
    multiple=True,
    metavar="ROLE=GROUP",
    help=f"The group that has a role: {', '.join(ROLES)}; repeat. For the last three, {{team}} stands for the team's "
    "name. admins are those who already have cluster-admin. on-call rolls back, raises emergencies, and restarts pods. "
    "incident opens the guard, and break-glass may then write. "
    "[default: the role's name, with --group-prefix for the last three; for admins, the platform team; for on-call, "
    "nobody; for break-glass, lockflight-break-glass]",
)
@click.option("--user", "users", multiple=True, metavar="ROLE=USER", help="The same for a single person; repeat.")
@click.option(
    "--group-prefix",
    metavar="TEXT",
    help="Prefix of the teams' groups; '' to share them among teams. [default: the team's name and -]",
)
@click.option(
    "--reviews",
    multiple=True,
    metavar="REPOSITORY",
    help="Take releases only from this repository, and only if its Git server confirms their branch, their tag, and an "
    "approved pull request for each commit; repeat for each repository. [default: none of that is checked]",
)
@click.option(
    "--starting-commit",
    "starting_commits",
    multiple=True,
    metavar="APPLICATION=COMMIT",
    help="With --reviews: the last commit of an application that needs no review; repeat.",
)
@click.option(
    "--bought",
    multiple=True,
    metavar="APPLICATION=CHART,IMAGE,…",
    help="An application that a vendor builds, with the addresses of its charts and the repositories of its images; "
    "repeat. It needs a scan instead of a branch, a tag, and your tests.",
)
@click.option("--force", is_flag=True, help="Replace files that exist with other content.")
@_offline_option
@unresolved_root_option
@helm_option
@command_options
@pass_app
def init(app: App, /, *, folder: Path, force: bool, offline: bool, helm: str, **given: Any) -> None:
    """Write a release process into FOLDER, as commented files to keep in Git.

    Five environments for each team with their branches, tests, access, and data classes, two-week sprints with a
    release train every four weeks, a year-end freeze, rules for hotfixes, and normal, standard, and emergency changes.
    Nothing is applied. The command warns of conflicts, also with the stacks in your cluster, and prints the next
    commands.
    """
    cluster = None
    try:
        cluster = None if offline else _cluster(app)
    except (CliError, click.UsageError) as error:
        if app.context and isinstance(error, click.UsageError):
            raise
        note(f"not compared with the stacks in your cluster: {error.format_message()}")
    root = _root(app, cluster)
    setup = write_setup(company_from(app.now(), root, given), app.now())
    texts = {str(folder / name): text.encode() for name, text in setup.files.items()}
    has_helm = shutil.which(helm) is not None
    sources = [parse_source(name, text, root, helm if has_helm else None) for name, text in texts.items()]
    _write(texts, force=force)
    if not has_helm:
        note(f"the teams were not checked, because {helm} was not found: install Helm, or name it with --helm")
    report = _check(app, sources, cluster, root)
    if app.as_data:
        output.show_data(app, {"files": list(texts), "warnings": list(setup.warnings), **_data(report)})
        return
    for name, text in texts.items():
        output.line(f"wrote {name}, {len(text.splitlines())} lines")
    for warning in setup.warnings:
        output.line(f"warning: {warning}")
    _show(app, report)
    output.line("CI has to report regression, performance, and security tests: rules.yaml has the commands.")
    output.line(f"Once it is applied, see whose rights would stop releases: {app.command_in(None, 'doctor')}")
    document = _command(app, f"report process {shlex.quote(str(folder))} --file process.html")
    output.line(f"To read it in sentences: {document}")
    output.line(f"After each edit, and in CI: {_command(app, f'process check {shlex.quote(str(folder))}')}")


def _has_other_content(path: Path, text: bytes) -> bool:
    return path.exists() and (path.stat().st_size != len(text) or files.read(path, len(text)) != text)


def _write(texts: Mapping[str, bytes], *, force: bool) -> None:
    """Write all files, or none if one would lose its content. Raises CliError."""
    try:
        different = [name for name, text in texts.items() if _has_other_content(Path(name), text)]
        if different and not force:
            names = ", ".join(different)
            msg = f"nothing was written, because this would replace {names}: name another folder, or add --force"
            raise CliError(msg)
        for name in texts:
            Path(name).parent.mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            Path(name).write_bytes(text)
    except OSError as error:
        msg = f"{error.filename} cannot be written: {error.strerror}"
        raise CliError(msg) from error


@process.command()
@click.argument("paths", nargs=-1, metavar="[PATH]...")
@_offline_option
@unresolved_root_option
@helm_option
@command_options
@pass_app
def check(app: App, *, paths: Sequence[str], offline: bool, helm: str) -> None:
    """Find conflicts in a process, and show what remains to be done. The exit code is 1 if there are any.

    Checks the cluster as it would be with the files in PATH applied: manifests and values of the charts, or - for
    standard input. Without PATH, it checks the cluster as it is. It looks 12 months ahead for trains and change
    windows inside freezes, cut-offs after their train, lead times that no train can meet, approvals that the named
    people cannot give, and environments that a baseline makes not ready. A group counts as enough people.
    """
    if offline and not paths:
        raise click.UsageError("--offline checks only files: name them, or their folder")
    try:
        cluster = None if offline else _cluster(app, is_needed=not paths)
    except (ForbiddenError, UnreachableError, click.UsageError) as error:
        if not paths:
            raise
        msg = f"{error.message}; to check only the files, add --offline"
        raise type(error)(msg) from error
    if cluster is not None and not cluster.rules and not paths:
        msg = "the cluster has no rules yet: write them with lockflight process init FOLDER --team NAME"
        raise NotFoundError(msg)
    root = _root(app, cluster)
    namespace = app.chosen_namespace or (root if cluster is None else app.api.namespace)
    report = _check(app, read_files(paths, root, helm, namespace, warns=False), cluster, root)
    if app.as_data:
        output.show_data(app, _data(report))
    else:
        _show(app, report)
    if report.conflicts:
        msg = counted(len(report.conflicts), "conflict")
        raise CliError(msg)


def _cluster(app: App, *, is_needed: bool = False) -> Source | None:
    """What the cluster contains; None, with a note, if nobody has configured one. Raises CliError."""
    try:
        app.api  # noqa: B018 - reads the kubeconfig
    except UnreachableError:
        if is_needed or app.kubeconfig or os.environ.get("KUBECONFIG"):
            raise
        note("not compared with a cluster, because there is no usable kubeconfig")
        return None
    cluster = read_cluster(app)
    if not cluster.rbac:
        note("not checked whether enough people can approve: that needs the right to read RBAC, as auditors have")
    return cluster


def _root(app: App, cluster: Source | None) -> str:
    """The operator's namespace. Without ``cluster``, no API server is asked."""
    return app.root if cluster is not None else app.chosen_root or DEFAULT_ROOT


def _check(app: App, sources: Sequence[Source], cluster: Source | None, root: str) -> _Report:
    rules = Process(rules_after_applying(cluster, sources, app.now()), root, app.now())
    knows_people = cluster is None or bool(cluster.rbac)
    holders = Roles([*filter(None, [cluster]), *sources]).holders if knows_people else None
    findings = [*contradictions(sources), *find_conflicts(rules, holders), *unknown_names(app, rules, cluster, sources)]
    for source in sources:
        findings += [*source.findings, *(RuleConflict(source.name, each) for each in source.repeated_keys)]
        if source.assumed_namespace:
            message = f"objects without a namespace are checked in {source.assumed_namespace}: name another with -n"
            findings.append(RuleConflict(source.name, message, is_conflict=False))
    findings += roles_without_members(filter(None, (cluster, *sources)))
    findings += [
        RuleConflict(f"{kind} {namespace}/{name}", problem)
        for (kind, namespace, name), problem in app.unreadable.items()
    ]
    if cluster is not None:
        findings += [
            RuleConflict(name_of(rule), f"{source.name} replaces the version in the cluster", is_conflict=False)
            for source in sources
            for key, rule in source.rules.items()
            if key in cluster.rules and cluster.rules[key].spec != rule.spec
        ]
    changed = [each for each in sources if each.can_be_applied and (cluster is None or each.differs_from(cluster))]
    commands = [each.apply_command(root) for each in changed if each.rules or each.rbac or each.stack]
    return _Report(findings, commands, rules.pending_rules())


def _show(app: App, report: _Report) -> None:
    for finding in sorted(report.findings, key=lambda each: not each.is_conflict):
        output.line(f"{'conflict' if finding.is_conflict else 'note'}: {finding.rule}: {finding.message}")
    if not report.conflicts:
        output.line("No conflicts." if report.commands or report.pending else "No conflicts, and nothing to do.")
    if report.commands:
        output.heading("To apply, as a cluster administrator:")
        for command in report.commands:
            output.line(command, 2)
    if report.pending:
        new = [each for each in report.pending if each.rule.status.in_force is None]
        edited = [each for each in report.pending if each.rule.status.in_force is not None]
        effects = ((new, "these rules let no release through"), (edited, "the approved versions of these rules apply"))
        for rules, effect in effects:
            if rules:
                output.heading(f"To approve; until then, {effect}:")
            for each in rules:
                missing = ", ".join(f"{need.count} {need.role}" for need in each.missing)
                output.line(f"{name_of(each.rule)} needs {missing}", 2)
        for role in dict.fromkeys(need.role for each in report.pending for need in each.missing):
            output.line(f"each approver runs: {_command(app, f'process approve --role {role}')}", 2)


def _command(app: App, rest: str, namespace: str | None = None) -> str:
    return app.command_in(namespace, f"{rest} --root-namespace {app.chosen_root}" if app.chosen_root else rest)


def _data(report: _Report) -> dict[str, Any]:
    def rows(*, is_conflict: bool) -> list[dict[str, str]]:
        chosen = (each for each in report.findings if each.is_conflict is is_conflict)
        return [{"rule": each.rule, "message": each.message} for each in chosen]

    approvals = [
        {"rule": name_of(each.rule), "missing": [need.dump() for need in each.missing]} for each in report.pending
    ]
    return {
        "conflicts": rows(is_conflict=True),
        "notes": rows(is_conflict=False),
        "commands": list(report.commands),
        "approvals": approvals,
    }


@process.command()
@click.option("--role", type=RoleType(), default="cab", show_default=True, help="Role in which you decide.")
@comment_option
@yes_option
@click.option(
    "--timeout",
    type=DURATION,
    default="1m",
    show_default=True,
    help="How long to wait until the operator has processed the rules.",
)
@unresolved_root_option
@command_options
@pass_app
def approve(app: App, *, role: str, comment: str | None, yes: bool, timeout: timedelta) -> None:
    """Approve the rules that wait for you, one after the other.

    Shows each rule, or what has changed since its last approval, and asks. Without -n, it takes the rules of every
    namespace. With -n, it takes only those of that namespace, and names the others. While there is only one stack,
    new rules for all stacks count as its own, but edits of approved ones do not.
    """
    if app.as_data:
        raise click.UsageError("this command shows rules to a person: leave out -o")
    user, failed = app.api.whoami().user, 0
    rules, left_out = _rules_waiting_for(app, user, role, timeout)
    if not rules:
        output.line(f"no rule{f' of {app.namespace}' if left_out else ''} waits for your approval as {role}")
    options = ["--role", role, *(["--comment", comment] if comment else []), *(["--yes"] if yes else [])]
    command, parent = rule_commands.commands["approve"], click.get_current_context()
    for rule in rules:
        arguments = [f"{BY_NAME[rule.kind].short}/{rule.metadata.name}", *options]
        in_namespace = replace(app, chosen_namespace=rule.metadata.namespace)
        try:
            with command.make_context("approve", arguments, parent, obj=in_namespace) as context:
                command.invoke(context)
        except click.UsageError as error:
            raise click.UsageError(error.message, parent) from error
        except CliError as error:
            note(f"{name_of(rule)}: {error.format_message()}")
            failed += 1
    for namespace in dict.fromkeys(rule.metadata.namespace for rule in left_out):
        names = ", ".join(name_of(rule) for rule in left_out if rule.metadata.namespace == namespace)
        owner = "all stacks" if namespace == app.root else f"stack {namespace}"
        again = _command(app, f"process approve --role {role}", namespace)
        note(f"left out, because they are rules for {owner}: {names}. To read and approve them: {again}")
    if failed:
        msg = f"{failed} of {len(rules)} approvals failed"
        raise CliError(msg)


def _rules_waiting_for(app: App, user: str, role: str, timeout: timedelta) -> tuple[list[Rule], list[Rule]]:
    """The rules that lack the user's approval in this role: those that are meant, once the operator has processed
    them, and those that ``-n`` leaves out. Raises CliError."""
    unprocessed: list[str] = []

    def look() -> tuple[list[Rule], list[Rule]] | None:
        rules = Process(list_rules(app), app.root, app.now())
        waiting = [each for each in rules.pending_rules() if any(need.role == role for need in each.missing)]
        waiting = [each for each in waiting if not (each.is_ready and _has_approved(each.rule, user, role))]
        chosen = [each for each in waiting if _is_meant(app, each.rule, rules)]
        left_out = [each.rule for each in waiting if each not in chosen]
        unprocessed[:] = [name_of(each.rule) for each in chosen if not each.is_ready]
        return None if unprocessed else ([each.rule for each in chosen], left_out)

    try:
        return wait_for(app, timeout, look, lambda: f"the operator has not processed {', '.join(unprocessed)}")
    except ForbiddenError as error:
        msg = (
            f"you may not read the rules of all stacks: see those of one with lockflight -n STACK cab agenda ({error})"
        )
        raise ForbiddenError(msg) from error


def _is_meant(app: App, rule: Rule, rules: Process) -> bool:
    """Whether ``-n`` selects the rule. With the only stack, it also selects the first rules for all stacks.

    A company's first stack stays closed until those are approved. They concern nobody else and replace nothing, and
    scripts rely on approving them with ``-n STACK``.
    """
    if app.chosen_namespace is None or rule.metadata.namespace == app.namespace:
        return True
    stacks = {each.metadata.namespace for each in rules.rules} - {app.root}
    return stacks == {app.namespace} and rule.status.in_force is None


def _has_approved(rule: Rule, user: str, role: str) -> bool:
    own = [entry for entry in rule.status.approvals if entry.by == user and entry.role == role]
    current = (rule.metadata.generation, rule.status.plan_digest, "Approved")
    return bool(own) and (own[-1].generation, own[-1].plan_digest, own[-1].decision) == current


@process.command()
@click.argument("paths", nargs=-1, required=True, metavar="PATH...")
@click.option("--train", metavar="NAME", help="The train to move. [default: the one that takes new releases]")
@_offline_option
@unresolved_root_option
@command_options
@pass_app
def rehearse(app: App, *, paths: Sequence[str], train: str | None, offline: bool) -> None:
    """Print the rules in PATH with their dates laid around now, for kubectl apply on a cluster for trying things.

    The next train leaves now, with the releases that are on it. Lead times, soak times, change windows, and a yearly
    freeze that would cover the rehearsal are left out. Everything else stays, so the CAB has to approve this edit
    like any other. The files are not changed: apply them to end the rehearsal.

    Releases that are created afterward take the following train. Run the command again to let that one leave, too: it
    reads the calendar in the cluster to see which trains have left.
    """
    documents = []
    sources = read_files(paths, _root(app, None), None, app.chosen_namespace)
    for rule in (rule for source in sources for rule in source.rules.values()):
        applied = None if offline or train else _applied_calendar(app, rule)
        try:
            rehearsal = rehearsed(rule, app.now(), train, applied)
        except InvalidTime as error:
            msg = f"{name_of(rule)}: {error}"
            raise CliError(msg) from error
        if rehearsal is not None:
            note(f"{name_of(rule)}: {'; '.join(rehearsal.differences)}")
            documents.append(manifest_of(rehearsal.rule))
    if not documents:
        msg = f"no rule in {', '.join(paths)} makes a release wait for a date: name the file with the ReleaseCalendar"
        raise CliError(msg)
    output.show_documents(documents)


def _applied_calendar(app: App, rule: Rule) -> ReleaseCalendar | None:
    """The cluster's version of a calendar; None for another rule, and if it has none or cannot be asked."""
    if not isinstance(rule, ReleaseCalendar):
        return None
    try:
        calendars = list_all(app, ReleaseCalendar, rule.metadata.namespace)
    except CliError as error:
        note(f"the cluster was not read ({error.message}): after an earlier rehearsal, add --train NAME")
        return None
    return next((each for each in calendars if each.metadata.name == rule.metadata.name), None)


def manifest_of(rule: Rule) -> dict[str, Any]:
    """A rule for kubectl apply, with only the fields that its file or the rehearsal sets."""
    metadata = rule.metadata.model_dump(include={"name", "namespace", "labels", "annotations"}, exclude_defaults=True)
    spec = rule.spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True)
    return {"apiVersion": rule.api_version, "kind": rule.kind, "metadata": metadata, "spec": spec}
