"""``release create``: creates a release, usually from a CI pipeline."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Any, Final

import click

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.kinds import RELEASE
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import STARTED_BY_EXTRA, Release, ReleaseSpec, ScopeItem, Source
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.client import Manifest
from lockflight.cli.commands import AlreadyExistsError, CliError, Group, NotFoundError, TimedOutError
from lockflight.cli.evidence import ParsedEvidence, ReportsCommand, ignore_option, parse_evidence
from lockflight.cli.from_git import Surroundings, read_scope, read_source
from lockflight.cli.manifests.components import build_components, manifests_options, registry_for
from lockflight.cli.objects import create as make
from lockflight.cli.objects import first_problem, get, list_all, missing_operator, wait_for
from lockflight.cli.options import release_version, timeout_option
from lockflight.cli.promote import describe_result
from lockflight.cli.release_names import with_inherited_names
from lockflight.cli.releasespec import (
    Origin,
    build,
    check_environment_values,
    components,
    differences,
    environments,
    pair,
    requirements,
    with_release_names,
)
from lockflight.insight.stack_objects import StackObjects
from lockflight.operations.dead_ends import DeadEnds
from lockflight.operations.errors import ForbiddenError
from lockflight.policy.terms.versions import without_config

_LOOKED_AT_WITHIN: Final = timedelta(seconds=15)
"""How long ``create`` waits for warnings about later environments."""


@click.group(cls=Group)
def release() -> None:
    """Create a release."""


@release.command(cls=ReportsCommand)
@click.option("--application", required=True, help="Name of the application.")
@click.option("--version", callback=release_version, required=True, help="Semantic version.")
@click.option(
    "--based-on",
    metavar="RELEASE",
    help="Create a Config release: new values for this release, same charts and images. Version: X+cfg.N.",
)
@click.option(
    "--hotfix-of",
    metavar="RELEASE",
    help="Create a Hotfix release based on this release, which runs in production. Its change must say so.",
)
@click.option("--includes", metavar="HOTFIX", multiple=True, help="A hotfix that this release contains; repeat.")
@click.option(
    "--replace",
    "replaceable",
    multiple=True,
    metavar="KIND/NAME",
    help="An object that may be deleted and created again if an immutable field changes, such as StatefulSet/db.",
)
@click.option(
    "--delete-data",
    "deletable",
    multiple=True,
    metavar="KIND/NAME",
    help="An object whose data the deployment may delete, such as PersistentVolumeClaim/uploads; repeat.",
)
@click.option(
    "--take-over",
    is_flag=True,
    help="Let the first deployment take over objects that kubectl, Argo CD, or Flux has applied.",
)
@click.option(
    "--release-name",
    "release_names",
    metavar="[[ENV/]COMPONENT=]NAME",
    multiple=True,
    help="Name of a component's Helm release; repeat. [default: the one that runs, or APPLICATION-COMPONENT]",
)
@click.option(
    "--requires",
    metavar="APPLICATION=RANGE",
    multiple=True,
    help="Application that must run in the same environment, such as ledger='>=1.2 <2'; repeat.",
)
@click.option("--chart", metavar="REF", help="Chart: oci://HOST/PATH[:VERSION][@DIGEST], or its name with --repo.")
@click.option("--chart-version", help="Version of the chart. [default: that of the release]")
@click.option("--repo", "chart_repository", metavar="URL", help="Chart repository.")
@click.option("--digest", metavar="sha256:…", help="Digest of the chart.")
@click.option(
    "--component",
    "named",
    metavar="NAME=REF",
    multiple=True,
    help="Component and its chart, or NAME=manifests; repeat, in the order of deployment.",
)
@manifests_options
@click.option(
    "--values", metavar="[COMPONENT=]FILE", multiple=True, help="Values file; repeat; later files take precedence."
)
@click.option(
    "--env-values",
    metavar="ENV[/COMPONENT]=FILE",
    multiple=True,
    help="Values file for one environment; part of the release's digest.",
)
@click.option(
    "--evidence",
    metavar="TYPE=Passed[:URL] | [TYPE=]PATH",
    multiple=True,
    callback=lambda context, _option, values: parse_evidence(values, context.params.get("ignored_reports", ())),
    help="A result, or reports of tests, load tests, or scans, as for attest: a file, a folder, or a quoted glob; "
    "repeat. The reports of one type are added up. Without TYPE, that is unit-tests or, for SARIF, static-analysis.",
)
@ignore_option
@click.option("--from-git", is_flag=True, help="Read repository, revision, branch, tag, authors, and scope from Git.")
@click.option("--repository", help="URL of the source repository.")
@click.option("--revision", help="The commit.")
@click.option("--branch", help="Branch that contains the revision.")
@click.option("--tag", help="Its tag.")
@click.option(
    "--author", "authors", multiple=True, help="An author; repeat. With --from-git, in addition to those in Git."
)
@click.option(
    "--scope",
    "told_scope",
    metavar="ID=TITLE",
    multiple=True,
    help="Work item that the release contains; repeat. With --from-git also each commit trailer 'Scope: ID TITLE'.",
)
@click.option("--train", metavar="NAME", help="Take a later train than the first possible one.")
@click.option("--hold", "hold_reason", metavar="REASON", help="Create the release on hold, for this reason.")
@click.option("--name", help="Name of the object. [default: APPLICATION-VERSION]")
@click.option(
    "--wait",
    metavar="[ENVIRONMENT]",
    is_flag=False,
    flag_value="",
    help="Wait until its charts are resolved or, with ENVIRONMENT, until it has passed that environment. "
    "Fails at once if it will not get there by itself.",
)
@timeout_option
@command_options
@pass_app
def create(
    app: App,
    *,
    application: str,
    version: str,
    based_on: str | None,
    hotfix_of: str | None,
    includes: Sequence[str],
    requires: Sequence[str],
    replaceable: Sequence[str],
    chart: str | None,
    chart_version: str | None,
    chart_repository: str | None,
    digest: str | None,
    named: Sequence[str],
    values: Sequence[str],
    env_values: Sequence[str],
    evidence: Sequence[ParsedEvidence],
    from_git: bool,
    repository: str | None,
    revision: str | None,
    branch: str | None,
    tag: str | None,
    authors: Sequence[str],
    told_scope: Sequence[str],
    train: str | None,
    hold_reason: str | None,
    name: str | None,
    wait: str | None,
    timeout: timedelta,
    manifests: Sequence[str] = (),
    push: str | None = None,
    plain_http: bool = False,
    helm: str = "helm",
    take_over: bool = False,
    release_names: Sequence[str] = (),
    deletable: Sequence[str] = (),
    ignored_reports: Sequence[str] = (),
) -> None:
    """Create a release, which is immutable.

    Running it again with the same content changes nothing; other content under the same version is an error. Warns
    about everything that will stop it in a later environment: a missing tag, images whose digest cannot be found,
    evidence that does not count, cluster-scoped objects. The exit code is 1 if a chart turns out to be unusable within
    15 s.
    """
    from pydantic import ValidationError

    if based_on and hotfix_of:
        msg = "give either --based-on (a Config release) or --hotfix-of (a Hotfix release), not both"
        raise click.UsageError(msg)
    registry = registry_for(manifests, push, helm, plain_http=plain_http)
    for result_text in evidence:
        if result_text.remark:
            output.note(result_text.remark)
    origin = {"repository": repository, "revision": revision, "branch": branch, "tag": tag, "authors": tuple(authors)}
    try:
        built = (
            build_components(app, application, without_config(version), manifests, named, registry)
            if manifests
            else None
        )
        parts = components(
            without_config(version),
            chart=chart,
            chart_version=chart_version,
            repository=chart_repository,
            digest=digest,
            named=named,
            values=values,
            built=built.components if built else None,
        )
        known = read_surroundings(app, application, based_on or hotfix_of) if from_git else None
        found = source(version, {k: v for k, v in origin.items() if v}, from_git=from_git, surroundings=known)
        existing = known.existing(version, found.revision) if known and found else None
        spec = build(
            application,
            version,
            parts,
            found,
            environments(env_values),
            [given.evidence for given in evidence],
            train,
            Origin(based_on, hotfix_of, tuple(includes)),
            scope(told_scope, from_git=from_git, existing=existing, version=version, surroundings=known),
            requirements(requires),
            replaceable,
            take_over=take_over,
            deletable=deletable,
        )
        spec = with_inherited_names(app, with_release_names(spec, release_names))
    except ValidationError as problem:
        raise click.UsageError(first_problem(problem)) from problem
    if built is not None:
        check_environment_values(spec)
        spec = built.push(spec)
    created, result = ensure_release(app, name or default_name(application, version), spec, hold_reason)
    if not app.as_data or wait is None:
        output.show_object(app, created, RELEASE.plural, result)
    if wait is not None:
        _wait(app, created["metadata"]["name"], wait or None, timeout)
    else:
        _warn(app, created["metadata"]["name"])


def default_name(application: str, version: str) -> str:
    """``<application>-<version>``, converted to a valid object name."""
    return f"{application}-{version}".lower().replace("+", "-")


def ensure_release(app: App, name: str, spec: ReleaseSpec, hold_reason: str | None) -> tuple[Manifest, str]:
    """Create the release if needed. Returns it with ``created`` or ``unchanged``.

    Raises CliError with the differing fields if the version exists with other content.
    """
    requested = spec.dump()
    if hold_reason:
        requested["hold"] = {"reason": hold_reason}
    existing = _existing_release(app, name, spec)
    if existing is None:
        if spec.source and (starters := app.api.whoami().extra.get(STARTED_BY_EXTRA)):
            requested["source"]["startedBy"] = starters[0]
        try:
            return make(app, Release, name, requested), "created"
        except AlreadyExistsError:
            # Somebody else has just created it: compare with that one.
            existing = app.api.get(RELEASE, app.namespace, name)
    stored = _normal(existing)
    if not hold_reason:
        stored.pop("hold", None)
    if "committedAt" not in stored.get("source", {}):
        # An older command line did not record it.
        requested.get("source", {}).pop("committedAt", None)
    for each in (stored, requested):
        # Another run may build the same release.
        for key in ("runUrl", "startedBy"):
            each.get("source", {}).pop(key, None)
    changed = list(differences(stored, requested))
    if changed:
        msg = (
            f"release {existing['metadata']['name']} exists with other content: {'; '.join(changed)}. "
            "A release is immutable: give the new content a new --version"
        )
        raise CliError(msg)
    return existing, "unchanged"


def _existing_release(app: App, name: str, spec: ReleaseSpec) -> Manifest | None:
    """The release with this name, else one with the same application and version."""
    try:
        return app.api.get(RELEASE, app.namespace, name)
    except NotFoundError:
        for item in app.api.list(RELEASE, app.namespace):
            identity = [item["spec"].get(key) for key in ("application", "version", "adopts")]
            if identity == [spec.application, spec.version, spec.adopts]:
                return item
    return None


def _normal(manifest: Manifest) -> dict[str, Any]:
    """The spec without defaults of the API server, so that they do not count as a difference."""
    from pydantic import ValidationError

    try:
        return ReleaseSpec.model_validate(manifest["spec"]).dump()
    except ValidationError:
        return dict(manifest["spec"])


def read_surroundings(app: App, application: str, based_on: str | None) -> Surroundings:
    """What ``--from-git`` needs from the cluster."""
    stack = app.namespace
    releases = {
        each.metadata.name: each for each in list_all(app, Release, stack) if each.spec.application == application
    }
    rules: list[Environment] = []
    with suppress(ForbiddenError):
        for namespace in dict.fromkeys((stack, app.root)):
            rules += list_all(app, Environment, namespace)
    effective = StackObjects(stack, app.root, rules, app.now()).effective_environments.values()
    entries = [each.spec.entry for each in effective if each.spec.entry and each.spec.entry.branches]
    allowed, fixes = [each.branches or () for each in entries], [each.fix_branches or () for each in entries]
    return Surroundings(application, based_on, releases, allowed, fix_branches=fixes)


def source(
    version: str, options: dict[str, Any], *, from_git: bool, surroundings: Surroundings | None = None
) -> Source | None:
    """The source from Git, overridden by options. Authors are added instead."""
    if not from_git:
        return Source(**options) if options else None
    known = replace(
        surroundings or Surroundings(), authors=options.get("authors", ()), revision=options.get("revision")
    )
    origin, remarks = read_source(version, surroundings=known)
    for remark in remarks:
        if not (options.get("branch") and "--branch" in remark):
            output.note(remark)
    return Source(**(dict(origin) | options | {"authors": origin.authors}))


def scope(
    texts: Sequence[str],
    *,
    from_git: bool,
    existing: ReleaseSpec | None = None,
    version: str | None = None,
    surroundings: Surroundings | None = None,
) -> tuple[ScopeItem, ...]:
    """The work items from options and commits. Raises click.UsageError and pydantic.ValidationError.

    An ``existing`` release of this commit stands in for the commits, because tags may have changed since.
    """
    items: dict[str, str] = {}
    for key, title in (pair(text, "--scope") for text in texts):
        if items.setdefault(key, title) != title:
            msg = f"--scope gives {key} two titles: give one"
            raise click.UsageError(msg)
    if existing is not None:
        found = tuple((item.id, item.title) for item in existing.scope)
    else:
        found = read_scope(version=version, surroundings=surroundings) if from_git else ()
    for key, title in found:
        items.setdefault(key, title)
    return tuple(ScopeItem(id=key, title=title) for key, title in items.items())


def _warn(app: App, name: str) -> None:
    """Wait until the operator has processed the release, then print what will stop it later.

    Raises CliError if a chart cannot be used.
    """
    state = [f"the operator has not processed {name} yet"]

    def look() -> Release | None:
        release = get(app, Release, name)
        _check_charts(release)
        ready = find(release.status.conditions, reasons.READY)
        if ready and ready.status == "False" and release.status.digest is None:
            state[0] = f"release {name} is not resolved yet: {ready.message}; the operator tries again"
        return release if find(release.status.conditions, reasons.PROMOTABLE) else None

    if missing_operator(app, app.root) is None:
        try:
            _print_warnings(wait_for(app, _LOOKED_AT_WITHIN, look, lambda: ""))
        except TimedOutError:
            pass
        else:
            return
    output.note(f"{state[0]}: check {app.command('board')} later")


def _check_charts(release: Release, environment: str | None = None) -> None:
    """Raise CliError if the operator has found that a chart cannot be used, at all or in ``environment``."""
    name = release.metadata.name
    stalled = find(release.status.conditions, reasons.STALLED)
    if stalled and stalled.status == "True" and stalled.observed_generation == release.metadata.generation:
        msg = f"release {name} cannot be resolved: {stalled.message}"
        raise CliError(msg)
    promotable = find(release.status.conditions, reasons.PROMOTABLE)
    failures = (obstacle for obstacle in release.status.obstacles if obstacle.gate == reasons.BINDING)
    is_affected = environment is None or any(environment in obstacle.environments for obstacle in failures)
    if promotable and promotable.reason in (reasons.CHART_UNUSABLE, reasons.UNSUPPORTED_BY_TOOL) and is_affected:
        msg = f"release {name} cannot be deployed: {promotable.message}"
        raise CliError(msg)


def _print_warnings(release: Release) -> bool:
    """Print what will stop the release in later environments. Returns False if this is not known yet."""
    for each in release.status.obstacles:
        names = ", ".join(each.environments)
        outlook = f"it will wait before {names}" if each.waits else f"{names} will reject it"
        output.note(f"! {outlook}: {each.message}")
    promotable = find(release.status.conditions, reasons.PROMOTABLE)
    if promotable is not None and promotable.reason == reasons.LOWER_VERSION:
        output.note(f"! {promotable.message}")
    return promotable is not None


def _wait(app: App, name: str, environment: str | None, timeout: timedelta) -> None:
    state = f"passed {environment}" if environment else "resolved"
    last_message = [f"release {name} is not {state} yet"]
    reported: list[bool] = []
    noted: list[str] = []
    dead_ends = DeadEnds(app, app.root)

    def look() -> Release | None:
        release = get(app, Release, name)
        _check_charts(release, environment)
        if not any(reported):
            reported.append(_print_warnings(release))
        if environment is None:
            ready = find(release.status.conditions, reasons.READY)
            last_message[0] = f"release {name} is not resolved yet{': ' + ready.message if ready else ''}"
            return release if release.status.digest else None
        if has_passed(release, environment):
            return release
        progress = _progress(app, release, environment, dead_ends)
        # Right after its creation, a release has no promotion yet. Only what lasts is worth a line.
        if progress == last_message[0] and progress not in noted:
            output.note(progress)
            noted.append(progress)
        last_message[0] = progress
        return None

    release = wait_for(app, timeout, look, lambda: f"{last_message[0]}; see {app.command('board')}")
    if environment is None and not any(reported):
        _warn(app, name)
    if app.as_data:
        output.show_data(app, app.api.get(RELEASE, app.namespace, release.metadata.name))
    else:
        output.line(f"release {name} is {state}" if not environment else f"release {name} has {state}")


def has_passed(release: Release, environment: str) -> bool:
    """Whether the release, with its current content, was verified and signed off in the environment."""
    return any(
        p.name == environment and p.signed and p.digest == release.status.digest for p in release.status.environments
    )


def _progress(app: App, release: Release, environment: str, dead_ends: DeadEnds) -> str:
    """The progress of the release. Raises CliError if it can no longer pass the environment."""
    own = [p for p in list_all(app, Promotion, app.namespace) if p.spec.release_ref.name == release.metadata.name]
    own.sort(key=lambda p: (p.metadata.creation_timestamp or app.now(), p.metadata.name))
    latest = {p.spec.environment_ref.name: p for p in own}
    name, phases = release.metadata.name, tuple((p.metadata.name, p.status.phase) for p in own)
    end = dead_ends.find(name, environment, (release.status.digest, phases))
    if end is not None and end.final:
        msg = f"release {name} does not pass {environment} by itself: {end.message}"
        raise CliError(msg)
    # Without the environments, it is not known which promotions are on the way.
    for promotion in () if dead_ends.is_known else latest.values():
        phase = promotion.status.phase
        if phase and phase.final and phase is not Phase.SUCCEEDED:
            raise CliError(describe_result(app, promotion))
    waiting = [p for p in latest.values() if not (p.status.phase and p.status.phase.final)]
    if waiting:
        name, status = waiting[-1].metadata.name, waiting[-1].status
        return f"{name} is {(status.phase or Phase.WAITING).value}: {status.waits_for or 'not evaluated yet'}"
    return f"release {name} has not passed {environment}, and {end.message if end else 'no promotion of it is open'}"
