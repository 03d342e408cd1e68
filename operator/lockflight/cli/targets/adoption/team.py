"""``adopt`` for all Helm releases of a team: shows which can be adopted, writes files for Git, and prints the steps."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import click

from lockflight.api.common import GUARD_LABEL, STACK_LABEL
from lockflight.builders.adoption.build import Builder
from lockflight.builders.adoption.folder import STEPS, check_folder, write_files
from lockflight.builders.adoption.script import Step, apply_stack, close_guard, keep_open, script_of, stays_open
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.cli.app import App
from lockflight.cli.rules.stack import render_stack
from lockflight.cli.targets.adoption.documents import ADOPTION_LABEL, change_for, promotion_for, release_of
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.services import Service, Verdict
from lockflight.cli.targets.adoption.stack import Stack
from lockflight.cli.targets.adoption.survey import Survey, show_services
from lockflight.cli.targets.adoption.verdicts import Examiner, spec_of
from lockflight.operations.common.errors import CliError
from lockflight.writers.notes import note
from lockflight.writers.yaml_output import dump_documents

_RELEASES: Final = "releases"
_PROMOTIONS: Final = "promotions"


@dataclass(frozen=True, slots=True, kw_only=True)
class TeamOptions:
    """The options of this form of ``adopt``."""

    only_checks: bool
    namespaces: Sequence[str]
    patterns: Mapping[str, str]
    """Target namespaces by environment."""
    contexts: Mapping[str, str]
    """By cluster."""
    stack_values: Sequence[str]
    sources: Sequence[str]
    only: Sequence[str]
    version: str | None
    secrecy: Secrecy
    allows_add_ons: bool
    helm: str
    plain_http: bool
    folder: Path


def adopt_team(app: App, options: TeamOptions) -> None:
    """Draft the adoption. It changes nothing in the cluster. Raises click.ClickException.

    If only some services are refused, that is raised at the very end.
    """
    stack = Stack(app, options.stack_values)
    _check(stack, options)
    for environment, pattern in options.patterns.items():
        stack.place(environment, pattern)
    survey = Survey(stack, {"": Reader(app.api), **dict(_further_readers(app, stack, options))})
    survey.find(options.namespaces)
    services = _chosen(survey.services, options.only)
    with TemporaryDirectory() as scratch:
        builder = Builder(Path(scratch), options.helm, options.plain_http)
        settings = (options.sources, options.secrecy, options.version, options.allows_add_ons)
        survey.examine(services, Examiner(stack, builder, *settings))
    show_services(app, services)
    if not options.sources:
        note("the charts were not checked: name their sources with --charts or --repo")
    if not options.only_checks:
        script = _write(app, survey, services, options)
        click.echo(f"\n{script}", err=app.as_data)
    if refused := sum(service.verdict is Verdict.REFUSED for service in services):
        msg = f"{refused} of {len(services)} cannot be adopted yet, which stops no other: see their rows"
        raise CliError(msg)


def _check(stack: Stack, options: TeamOptions) -> None:
    if options.only_checks:
        if not options.namespaces and not stack.environments:
            msg = "name the namespaces to check, such as '*-prod', or give --stack-values FILE"
            raise click.UsageError(msg)
        return
    if not stack.files:
        msg = (
            "give --stack-values FILE: the team's file of process init, or what lockflight stack init NAME --values "
            "prints. For one application in one namespace, give NAMESPACE --env NAME --tier TIER"
        )
        raise click.UsageError(msg)
    if not options.sources:
        msg = "Helm does not record where charts come from: give --charts oci://HOST/PATH or --repo URL"
        raise click.UsageError(msg)
    check_folder(options.folder)


def _contexts(app: App, stack: Stack, options: TeamOptions) -> dict[str, str]:
    """Return the kubeconfig context of each cluster, the hub first."""
    further = sorted({name for each in stack.environments for name in each.clusters()} - {""})
    return {"": app.context or "", **{name: options.contexts.get(name, name) for name in further}}


def _further_readers(app: App, stack: Stack, options: TeamOptions) -> Iterator[tuple[str, Reader]]:
    for cluster, context in list(_contexts(app, stack, options).items())[1:]:
        try:
            yield cluster, Reader(App(app.kubeconfig, context, app.impersonate).api)
        except click.ClickException as error:
            msg = f"cluster {cluster} cannot be read ({error.message}): give --target-context {cluster}=CONTEXT"
            raise CliError(msg) from error


def _chosen(services: Sequence[Service], only: Sequence[str]) -> list[Service]:
    known = {name: each.application for each in services for name in (*each.helm_releases, each.application)}
    if not services:
        msg = "no service runs in these namespaces: check their names, and those in --env NAME=NAMESPACE"
        raise CliError(msg)
    if unknown := [name for name in only if name not in known]:
        msg = f"--only {', '.join(unknown)}: no such service or Helm release runs there"
        raise click.UsageError(msg)
    return [each for each in services if not only or each.application in {known[name] for name in only}]


def _write(app: App, survey: Survey, services: Sequence[Service], options: TeamOptions) -> str:
    """Write the files, and return the script with the steps."""
    stack, folder = survey.stack, options.folder
    ready = [each for each in services if each.verdict is Verdict.READY]
    for each in ready:
        entry = {"application": each.application, "environments": {each.environment: each.needs}}
        stack.add([each.application], {"needs": {f"{each.application}-adopted": entry}} if each.needs else {})
    # Values that the chart refuses must not reach the team's file.
    render_stack(options.helm, app.root, stack.values)
    managed = {_file_name(each) for each in services if each.verdict is Verdict.MANAGED}
    outdated = {_file_name(each) for each in services if each.deployer == "Helm"} - managed
    files: dict[Path, str | None] = {
        folder / kind / name: None for name in outdated for kind in (_RELEASES, _PROMOTIONS)
    }
    files |= {folder / name: text for each in ready for name, text in _files_of(each, stack)}
    guard = _plan_guard(survey, ready, _contexts(app, stack, options))
    todo = [*(_steps(app, stack, ready, guard, options) if ready else ()), *close_guard(guard.to_close)]
    closing = f"For the next release of each application, start from {folder / 'values'}."
    script = script_of(
        [*guard.notes, *_outdated_changes(app, stack, ready)],
        todo,
        closing if ready else "There is nothing new to adopt.",
    )
    changed = stack.changed_files() if ready else {}
    write_files({folder / STEPS: f"{script}\n", **files, **changed})
    for file in changed:
        note(f"updated {file}")
    return script


def _file_name(service: Service) -> str:
    return f"{service.application}.{service.environment}.yaml"


def _needs_change(service: Service, stack: Stack) -> bool:
    environment = service.place.environment
    return environment is not None and stack.needs_change(environment.name, environment.tier)


def _outdated_changes(app: App, stack: Stack, ready: Sequence[Service]) -> Iterator[str]:
    for service in (each for each in ready if _needs_change(each, stack)):
        new = release_of(stack, spec_of(service))["metadata"]["name"]
        for old in stack.awaiting_adoption(service.environment):
            if old.spec.application == service.application and old.metadata.name != new:
                command = app.command_in(stack.name, f"change cancel {old.metadata.name} --reason outdated")
                yield f"{new} replaces an earlier draft. If its change is still open, run {command}"


def _files_of(service: Service, stack: Stack) -> Iterator[tuple[str, str]]:
    release = release_of(stack, spec_of(service))
    changes = [change_for(release)] if _needs_change(service, stack) else []
    yield f"{_RELEASES}/{_file_name(service)}", dump_documents([release, *changes])
    yield f"{_PROMOTIONS}/{_file_name(service)}", dump_documents([promotion_for(release)])
    for component in service.components:
        name = service.environment + (f".{component['name']}" if len(service.components) > 1 else "")
        yield f"values/{service.application}/{name}.yaml", dump_documents([component.get("values", {})])


@dataclass(frozen=True, slots=True)
class _Guard:
    """Binding a namespace turns its guard on. It stays in mode Audit while any service there needs its old deployer."""

    to_open: Mapping[str, list[str]]
    """Namespaces by context."""
    to_close: Mapping[str, list[str]]
    notes: list[str]


def _plan_guard(survey: Survey, ready: Sequence[Service], contexts: Mapping[str, str]) -> _Guard:
    guard = _Guard(defaultdict(list), defaultdict(list), [])
    places = (place for name in survey.stack.applications for place in survey.targets_of(name))
    for cluster, namespace in sorted({(place.cluster, place.namespace) for place in places}):
        labels = survey.labels(cluster, namespace)
        if labels is None or (STACK_LABEL in labels and labels.get(GUARD_LABEL) != "Audit"):
            continue
        if STACK_LABEL not in labels:
            guard.to_open[contexts[cluster]].append(namespace)
        others = [each for each in survey.services_at(cluster, namespace) if each not in ready]
        if left := [each.application for each in others if each.verdict is not Verdict.MANAGED]:
            guard.notes.append(stays_open(namespace, left))
        else:
            guard.to_close[contexts[cluster]].append(namespace)
    return guard


def _steps(app: App, stack: Stack, ready: Sequence[Service], guard: _Guard, options: TeamOptions) -> Iterator[Step]:
    context = [f"--context={app.context}"] if app.context else []
    releases, promotions = (str(options.folder / name) for name in (_RELEASES, _PROMOTIONS))
    kubectl, lockflight = ("kubectl", *context), ("lockflight", *context, "-n", stack.name)
    yield from keep_open(guard.to_open)
    yield apply_stack(stack.name, stack.files, app.root, _contexts(app, stack, options))
    if any(stack.rules(each.name, each.tier).governance for each in stack.environments):
        yield Step("Each approver approves the environments, if they are new.", [(*lockflight, "process", "approve")])
    yield Step(
        "A member of the team asks for the adoptions. Those that need no change take place at once.",
        [(*kubectl, "apply", "--server-side", "-f", releases, "-f", promotions)],
    )
    if any(_needs_change(each, stack) for each in ready):
        yield Step("Each approver decides on the changes.", [(*lockflight, "cab", "approve", "-l", ADOPTION_LABEL)])
    yield Step(
        f"Wait for the adoptions, and turn off the old pipelines. lockflight -n {stack.name} board shows what waits.",
        [(*kubectl, "wait", "-f", promotions, "--for=jsonpath={.status.phase}=Succeeded", "--timeout=30m")],
    )
