"""``adopt --from``: drafts the files that take over what Argo CD or Flux (the "tool") deploys, and prints the steps.

Start with ``adopt_tool_objects``. An ``Origin`` is the tool's old object, the ``Draft`` has the components built from
it, and the ``Goal`` is the stack and environment that they go to. Nothing in the cluster is changed.
"""

import json
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import click

from lockflight.api.address import address_of
from lockflight.api.common import Manifest, Tier
from lockflight.api.deployer import HUB, MANAGED_BY_LABEL, Deployer, DeployerType, Tool, tool_in
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.environment_rules import AccessLevel
from lockflight.api.schema import text_at
from lockflight.builders.adoption import steps
from lockflight.builders.adoption.build import Builder
from lockflight.builders.adoption.draft import (
    Draft,
    Goal,
    draft_components,
    images_by_tag,
    restart_warning,
    secret_values_of,
)
from lockflight.builders.adoption.folder import STEPS, check_folder, write_files
from lockflight.builders.adoption.origin import Origin, refusal, title
from lockflight.builders.adoption.projects import OldProject, view_metadata
from lockflight.builders.adoption.script import script_of, stays_open
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.manifests.chart import GeneratedChart
from lockflight.builders.manifests.programs import Registry
from lockflight.builders.manifests.sources import read_objects
from lockflight.builders.release_spec import merged
from lockflight.builders.stack_values import default_values, starter
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.rules.stack import render_stack
from lockflight.cli.rules.stack_deployers import DEPLOYER_TYPES, ArgoCDPlace, chosen_deployer
from lockflight.cli.targets.adoption.documents import change_for, checked_spec, release_of
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.services import Place, Verdict, services_in
from lockflight.cli.targets.adoption.stack import Stack, pattern_of
from lockflight.insight.plans.needs.environments import ChartInEnvironment, chart_needs
from lockflight.insight.targets.deployers.objects import Placement, tool_objects
from lockflight.operations.common.errors import ForbiddenError
from lockflight.policy.plans.values.file import write_values_file
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.access.ladder import HIGHEST_LEVEL
from lockflight.policy.targets.deployers.application_sets import lines_for_pins
from lockflight.policy.targets.deployers.outside import has_checksum
from lockflight.writers.notes import note
from lockflight.writers.yaml_output import dump_documents


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of ``adopt --from``."""

    namespace: str
    objects: Sequence[str]
    environment: str
    tier: Tier
    application: str
    version: str | None
    deployer: str | None
    repository: str | None
    tool_namespace: str | None
    registry: Registry
    clones: Sequence[Path]
    folder: Path
    root: str
    group_prefix: str | None
    cluster: str = ""
    target_context: str = ""
    stack_values: Sequence[str] = ()
    secrecy: Secrecy = Secrecy()


def adopt_tool_objects(app: App, options: Options) -> None:
    """Write the files, and print the steps. It changes nothing in the cluster. Raises click.ClickException."""
    reader, stack = Reader(app.api), Stack(app, options.stack_values)
    is_new_stack = not stack.environments
    _check_folder(options)
    origins = [reader.origin(options.namespace, text) for text in dict.fromkeys(options.objects)]
    is_new_environment = stack.entry(options.environment) is None
    deployer = _deployer(origins, options) if is_new_environment else _existing_deployer(stack, origins, options)
    tool = tool_in(deployer, options.cluster)
    goal = Goal(
        stack=stack.name,
        application=options.application,
        environment=options.environment,
        version=options.version or _free_version(stack, options),
        deployer=tool.type if tool else DeployerType.HELM,
        cluster=options.cluster,
        context=options.cluster and (options.target_context or options.cluster),
        stack_values=options.stack_values,
        root=options.root,
        secrecy=options.secrecy,
    )
    draft = _draft(reader, origins, goal, options, tool)
    projects = reader.projects(origins) if goal.deployer is DeployerType.ARGO_CD else []
    values, remarks = _stack_values(draft, goal, options, deployer)
    values |= _project_values(projects, draft.target)
    _add_to_stack(stack, values, draft, goal)
    new = _tool_objects(draft, goal, tool, plain_http=options.registry.plain_http) if tool else []
    release = _release(draft, goal, options.registry, stack)
    needs_change = stack.needs_change(goal.environment, options.tier)
    documents: dict[str, Sequence[Manifest]] = {
        steps.OBJECTS: [_with_namespace(obj, draft.target) for obj in _without_secrets(draft)],
        steps.STACK_VALUES: [] if stack.files or (options.folder / steps.STACK_VALUES).exists() else [values],
        steps.TOOL_OBJECTS: new,
        steps.RELEASE: [release, *([change_for(release)] if needs_change else ())],
    }
    files = {name: dump_documents(objects) for name, objects in documents.items() if objects}
    files |= _rendered_stack(values, options) if is_new_stack else {}
    tagged = images_by_tag(draft.objects, () if goal.cluster else reader.pods(draft.target))
    notes = [*([restart_warning(tagged)] if tagged else ()), *draft.losses, *reader.dependents(origins), *remarks]
    notes += _notes_on_secrets(draft, goal, stack.rules(goal.environment, options.tier))
    notes += [stays_open(draft.target, draft.neighbors)] if draft.neighbors else []
    if tool is not None and tool.type is DeployerType.ARGO_CD:
        project = tool.project(address_of(goal.cluster, draft.target))
        notes += (remark for each in projects for remark in each.notes(project))
        notes += _notes_on_sets(origins, new)
    name = release["metadata"]["name"]
    todo = list(
        steps.steps_of(draft, goal, options.folder, release=name, is_new_stack=is_new_stack, needs_change=needs_change)
    )
    # The first step compares the objects without secrets, of which there may be none.
    text = script_of(notes, todo if steps.OBJECTS in files else todo[1:], _later_releases(draft))
    in_folder = {options.folder / name: content for name, content in {STEPS: f"{text}\n", **files}.items()}
    write_files(in_folder | stack.changed_files())
    click.echo(text)


def print_secrets(app: App, document: str, namespace: str, objects: Sequence[str], secret_name: str) -> None:
    """Print what a step pipes to kubectl, so that it is in no file. Raises click.ClickException."""
    reader = Reader(app.api)
    origins = [reader.origin(namespace, text) for text in dict.fromkeys(objects)]
    if document == steps.SECRET_VALUES:
        data = {"values.yaml": write_values_file(secret_values_of(origins)).decode()}
        metadata = {"name": secret_name, "namespace": app.namespace}
        output.show_documents([{"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}])
        return
    copies = []
    for origin in origins:
        for record in steps.records_elsewhere(Draft([origin], origin.namespace, (), ())):
            kept = {key: record.secret["metadata"][key] for key in ("name", "labels")}
            copies.append({**record.secret, "metadata": {"namespace": origin.namespace, **kept}})
    output.show_documents(copies)


def values_secret(application: str, environment: str) -> str:
    """The name of the Secret for ``valuesFrom``."""
    return f"{application}-{environment}-values"


def _check_folder(options: Options) -> None:
    """Raise click.ClickException unless the folder is new, or is that of the same adoption."""
    check_folder(options.folder)
    if (file := options.folder / steps.RELEASE).exists():
        specs = [obj.content.get("spec") or {} for obj in read_objects(file)]
        if (options.application, options.environment) not in [(s.get("application"), s.get("adopts")) for s in specs]:
            msg = f"--output-dir {options.folder} has the files of another adoption: name a new folder"
            raise click.UsageError(msg)


def _free_version(stack: Stack, options: Options) -> str:
    """Return an unused version. It also names the charts generated from manifests, so each adoption needs one."""
    taken = {each.spec.version for each in stack.releases.values() if each.spec.application == options.application}
    names = list(dict.fromkeys((*(each.name for each in stack.environments), options.environment)))
    versions = (f"0.0.{number}" for number in count(names.index(options.environment) + 1))
    return next(version for version in versions if version not in taken)


def _existing_deployer(stack: Stack, origins: Sequence[Origin], options: Options) -> Deployer | None:
    """Return the deployer of an environment that the stack already has. Raises click.ClickException."""
    _check_destination(origins, options)
    deployer = stack.rules(options.environment, options.tier).deployer
    tool = tool_in(deployer, options.cluster)
    if tool is None and (options.repository or options.deployer not in (None, "helm")):
        note(f"! Helm deploys environment {options.environment}: to change that, set its spec.deployer first")
    return deployer


def _add_to_stack(stack: Stack, values: Mapping[str, Any], draft: Draft, goal: Goal) -> None:
    """Add the application, and its environment if that is new, to the stack's values. Raises click.UsageError."""
    existing = next((each for each in stack.environments if each.name == goal.environment), None)
    if existing is None:
        (entry,) = values["environments"]
        entry["spec"]["promotesFrom"] = stack.upstream_of(Tier(entry["tier"]))
        stack.values["environments"].append(entry)
    elif existing.tier != values["environments"][0]["tier"]:
        msg = f"environment {existing.name} exists: give --tier {existing.tier.value}, or another --env"
        raise click.UsageError(msg)
    elif existing.namespace(goal.application) != draft.target:
        stack.place(goal.environment, pattern_of(draft.target, goal.application))
    if draft.secret_values and stack.files:
        stack.add_secret(goal.environment, goal.application, values_secret(goal.application, goal.environment))
    stack.add([goal.application], {key: values[key] for key in ("needs", "argoCD") if key in values})


def _without_secrets(draft: Draft) -> Iterator[Manifest]:
    """Yield the objects without secrets, and without checksums, with which a reader could test guesses."""
    withheld = [text for each in draft.components for text in each.withheld.values()]
    texts = [*(json.dumps(text)[1:-1] for text in withheld), *(b64encode(text.encode()).decode() for text in withheld)]
    for obj in draft.objects:
        has_withheld = any(text in json.dumps(obj) for text in texts) or (withheld and has_checksum(obj))
        if obj["kind"] != "Secret" and not has_withheld and not Secrecy().withhold(obj, [obj])[1]:
            yield obj


def _notes_on_secrets(draft: Draft, goal: Goal, rules: EnvironmentSpec) -> Iterator[str]:
    if paths := dict.fromkeys(path for each in draft.components for path in each.withheld):
        yield f"withheld as secret: {join_names(paths, 8)}. If one of them is no secret, name it with --public"
    name = values_secret(goal.application, goal.environment)
    if draft.secret_values and name not in rules.secrets(goal.application):
        yield (
            f"before the next release, add {{kind: Secret, name: {name}}} to "
            f"spec.applications.{goal.application}.valuesFrom of environment {goal.environment}"
        )
    # Earlier versions gave the Secret of an adopted service to the whole environment.
    shared = (each.name for each in rules.values_from if each.kind == "Secret" and each.name != name)
    for other in (each for each in shared if each.endswith(values_secret("", goal.environment))):
        yield (
            f"{goal.application} would also get Secret {other}: before the next release, move that from "
            f"spec.valuesFrom of environment {goal.environment} to spec.applications.<name>.valuesFrom of its service"
        )


def _check_destination(origins: Sequence[Origin], options: Options) -> None:
    first = origins[0]
    if other := next((each for each in origins if each.destination != first.destination), None):
        raise refusal(other.obj, f"deploys to another cluster than {title(first.obj)}: adopt them one at a time")
    if first.destination and not options.cluster:
        cause = (
            f"deploys to the cluster {first.destination}: give --cluster NAME, the name of its Cluster in Lockflight"
        )
        raise refusal(first.obj, cause)
    if options.cluster and not first.destination:
        msg = "--cluster is only for an Application whose destination is another cluster: leave it out"
        raise click.UsageError(msg)


def _deployer(origins: Sequence[Origin], options: Options) -> Deployer | None:
    """Return the deployer of a new environment: by default the first object's tool. Raises click.ClickException."""
    _check_destination(origins, options)
    first = origins[0]
    choice = DEPLOYER_TYPES[options.deployer] if options.deployer else first.deployer
    stays_with_argo_cd = choice is first.deployer is DeployerType.ARGO_CD
    if not stays_with_argo_cd:
        return chosen_deployer(choice, options.repository, options.tool_namespace)
    # Unlike the objects of Flux, an Application says where its tool is.
    namespace = options.tool_namespace or options.namespace
    stays_outside = namespace == options.namespace and namespace != first.home
    place = ArgoCDPlace(
        runs_in=HUB if first.destination else None,
        destination=first.destination if first.destination not in ("", options.cluster) else None,
        control_plane_namespace=first.home if stays_outside else None,
    )
    return chosen_deployer(choice, options.repository, namespace, place)


def _draft(reader: Reader, origins: Sequence[Origin], goal: Goal, options: Options, tool: Tool | None) -> Draft:
    registry = options.registry
    with TemporaryDirectory() as scratch:
        settings = (registry.helm, registry.plain_http, reader.template_options, options.clones)
        builder = Builder(Path(scratch), *settings, can_push=bool(registry.url), secrecy=goal.secrecy)
        draft = draft_components(origins, builder if goal.cluster else replace(builder, read_live=reader.live), goal)
    if not goal.cluster:
        own = {(each.obj["kind"].lower(), options.namespace, each.obj["metadata"]["name"]) for each in origins}
        with suppress(ForbiddenError):
            others = (each for each in services_in(Place("", draft.target), reader, {}) if each.origin not in own)
            draft = replace(draft, neighbors=[e.application for e in others if e.verdict is not Verdict.MANAGED])
    if goal.cluster or HIGHEST_LEVEL[options.tier] is AccessLevel.ADMIN:
        return draft
    manager = text_at(reader.optional("Namespace", "", draft.target), "metadata", "labels", MANAGED_BY_LABEL)
    keeps_deploying = tool is not None and (tool.type, tool.home) == (DeployerType.ARGO_CD, manager)
    return draft if keeps_deploying else replace(draft, former_manager=manager)


def _stack_values(
    draft: Draft, goal: Goal, options: Options, deployer: Deployer | None
) -> tuple[dict[str, Any], Sequence[str]]:
    """The values of a stack with this one environment and the rights that its objects need, and remarks on these."""
    values = starter(goal.stack, [goal.application], [options.tier], group_prefix=options.group_prefix)
    (environment,) = values["environments"]
    environment["name"] = goal.environment
    target = {"namespace": draft.target, **({"cluster": goal.cluster} if goal.cluster else {})}
    environment["spec"] |= {"autoPromote": False, "target": target}
    if draft.secret_values:
        source = {"kind": "Secret", "name": values_secret(goal.application, goal.environment)}
        environment["spec"]["applications"] = {goal.application: {"valuesFrom": [source]}}
    environment["spec"] |= {"deployer": deployer.dump()} if deployer else {}
    values["operator"] = {"namespace": options.root, "serviceAccount": "lockflight"}
    objects = [obj for component in draft.components for obj in component.objects]
    installation = ChartInEnvironment(goal.environment, options.tier, frozenset({goal.cluster}), draft.target, objects)
    needs = chart_needs([installation], default_values()["deployer"]["rules"], alone=True)
    if needs.environments:
        entry = {"application": goal.application, "environments": needs.environments}
        values["needs"] = {f"{goal.application}-{goal.environment}": entry}
    return json.loads(json.dumps(values)), needs.remarks


def _project_values(projects: Sequence[OldProject], target: str) -> dict[str, Any]:
    entries = {
        f"{target}-from-{each.project['metadata']['name']}": {"namespaces": [target], **entry}
        for each in projects
        if (entry := each.entry())
    }
    return {"argoCD": {"projects": entries}} if entries else {}


def _rendered_stack(values: dict[str, Any], options: Options) -> dict[str, str]:
    """By file: the manifests for the hub, and for the cluster of the workloads if that is another one."""
    clusters = {steps.STACK: {}, **({steps.STACK_IN_CLUSTER: {"cluster": options.cluster}} if options.cluster else {})}
    return {name: render_stack(options.registry.helm, options.root, values | own) for name, own in clusters.items()}


def _tool_objects(draft: Draft, goal: Goal, tool: Tool, *, plain_http: bool) -> list[dict[str, Any]]:
    """Return the tool's new objects. An Application keeps the old one's labels and notifications."""
    objects = []
    for component in draft.components:
        # The name omits the application from the target. It has to keep it if the Helm release lacks it, because other
        # applications may have a Helm release of that name.
        name = component.helm_release
        prefix = goal.application if f"{name}-".startswith(f"{goal.application}-") else name
        placement = Placement(goal.stack, goal.environment, prefix, draft.target, name)
        old = component.origin.obj if component.origin else {}
        for obj in tool_objects(tool, placement.in_cluster(tool, goal.cluster), plain_http=plain_http):
            is_successor = obj["kind"] == old.get("kind") == "Application"
            objects.append(merged([obj, {"metadata": view_metadata(old)}]) if is_successor else obj)
    return list(_renamed(objects, draft.origins))


def _notes_on_sets(origins: Sequence[Origin], new: Sequence[Manifest]) -> Iterator[str]:
    sets = {title(origin.application_set): origin.application_set for origin in origins if origin.application_set}
    for name, application_set in sets.items():
        lines = lines_for_pins(application_set, [obj["metadata"]["name"] for obj in new])
        needs = f", and add to its spec {', '.join(lines)}" if lines else ""
        yield (
            f"{name} does not generate the new Applications. If it should, have it generate what "
            f"{steps.TOOL_OBJECTS} has{needs}. For a new set, run lockflight stack tool-objects --stack-values FILE "
            "--application-set"
        )


def _renamed(objects: Sequence[dict[str, Any]], origins: Sequence[Origin]) -> Sequence[dict[str, Any]]:
    """Rename new objects that have an old one's name. Those still exist, and Argo CD prunes by their names."""
    taken = {origin.obj["metadata"]["name"] for origin in origins}
    for obj in objects:
        if (name := obj["metadata"]["name"]) in taken:
            obj["metadata"]["name"] = f"{name[:56].rstrip('-')}-pinned"
            if "sourceRef" in obj["spec"]:
                obj["spec"]["sourceRef"]["name"] = obj["metadata"]["name"]
    return objects


def _release(draft: Draft, goal: Goal, registry: Registry, stack: Stack) -> dict[str, Any]:
    """The Release. Charts that come from Git are pushed once it is known to be valid."""
    generated = {each.name: each.chart for each in draft.components if isinstance(each.chart, GeneratedChart)}
    if generated and not registry.url.startswith("oci://"):
        msg = "the operator does not read Git: give --push oci://HOST/PATH, a registry for what is built from it"
        raise click.UsageError(msg)
    charts = {
        each.name: {"oci": f"{registry.url}/{each.chart.name}", "version": each.chart.version}
        if isinstance(each.chart, GeneratedChart)
        else dict(each.chart)
        for each in draft.components
    }
    components = [{"name": each.name, "chart": charts[each.name], **each.settings} for each in draft.components]
    spec: dict[str, Any] = {"application": goal.application, "version": goal.version, "adopts": goal.environment}
    spec |= {"takeOver": True, "components": components}
    checked_spec(spec)
    for name, chart in generated.items():
        charts[name]["digest"] = registry.push(chart)
    return release_of(stack, spec)


def _with_namespace(obj: Manifest, namespace: str) -> Manifest:
    """Set the namespace if the object has none. kubectl ignores it for cluster-scoped objects."""
    return {**obj, "metadata": {**obj["metadata"], "namespace": obj["metadata"].get("namespace") or namespace}}


def _later_releases(draft: Draft) -> str:
    changed = [p.name for o in draft.origins for p in o.parts if p.kustomize or p.variables or p.common_metadata]
    return " ".join(
        (
            f"Later releases need the same components ({', '.join(component.name for component in draft.components)})"
            f": whatever a release lacks is removed.",
            *(
                [f"The tool changed the manifests of {', '.join(changed)}: move these changes into your overlay."]
                if changed
                else ()
            ),
        )
    )
