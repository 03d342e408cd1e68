"""Reads the tool's objects, writes the files of the draft, and prints the steps."""

import json
import shlex
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from urllib.parse import quote

import click
from pydantic import ValidationError

from lockflight.api.common import API_VERSION, Manifest, Tier
from lockflight.api.deployer import Deployer, DeployerType
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.adoption import steps
from lockflight.cli.adoption.argocd import read_application
from lockflight.cli.adoption.build import Builder
from lockflight.cli.adoption.draft import Draft, Goal, draft_components, images_by_tag, restart_warning
from lockflight.cli.adoption.flux import read_helm_release, read_kustomization
from lockflight.cli.adoption.origin import ADOPTABLE, RESOURCES, GitPath, Origin, title
from lockflight.cli.app import App
from lockflight.cli.client import Api
from lockflight.cli.commands import CliError, ForbiddenError, NotFoundError
from lockflight.cli.manifests.chart import GeneratedChart
from lockflight.cli.manifests.programs import Registry
from lockflight.cli.objects import first_problem, list_all
from lockflight.cli.release import default_name
from lockflight.cli.releasespec import without_credentials
from lockflight.cli.stack import render_stack
from lockflight.cli.stack_deployers import DEPLOYER_TYPES, chosen_deployer
from lockflight.cli.stack_values import default_values, starter
from lockflight.cli.yaml_output import dump_documents
from lockflight.insight.deployers.objects import Placement, tool_objects
from lockflight.insight.needs.environments import Installation, chart_needs
from lockflight.policy.tools.objects import at

_READERS: Final = dict(zip(ADOPTABLE, (read_application, read_kustomization, read_helm_release), strict=True))
_WIDTH: Final = 120


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """Those of ``adopt``."""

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


def adopt_tool_objects(app: App, options: Options) -> None:
    """Change nothing in the cluster. Raises click.ClickException."""
    if options.folder.exists() and any(options.folder.iterdir()):
        msg = f"--output-dir {options.folder} has files, which you may have edited: name a new folder"
        raise click.UsageError(msg)
    reader = _Reader(app.api)
    origins = [reader.origin(options.namespace, text) for text in dict.fromkeys(options.objects)]
    choice = DEPLOYER_TYPES[options.deployer] if options.deployer else origins[0].deployer
    # Argo CD is usually where its Applications are, whereas the objects of Flux can be anywhere.
    stays_with_argo_cd = choice is origins[0].deployer is DeployerType.ARGO_CD
    tool_namespace = options.tool_namespace or (options.namespace if stays_with_argo_cd else None)
    deployer = chosen_deployer(choice, options.repository, tool_namespace)
    existing = list_all(app, Environment, app.namespace)
    version = options.version or f"0.0.{len(existing) + 1}"
    goal = Goal(app.namespace, options.application, options.environment, version, choice)
    helm, plain_http = options.registry.helm, options.registry.plain_http
    with TemporaryDirectory() as scratch:
        builder = Builder(Path(scratch), helm, plain_http, reader.template_options(), options.clones)
        draft = draft_components(origins, builder, goal)
    values, remarks = _stack_values(draft, goal, options, deployer)
    files = {
        steps.OBJECTS: dump_documents(_with_namespace(obj, draft.target) for obj in draft.objects),
        steps.STACK_VALUES: dump_documents([values]),
        **({} if existing else {steps.STACK: render_stack(helm, options.root, values)}),
    }
    if deployer is not None and deployer.tool is not None:
        names = (component.helm_release for component in draft.components)
        placements = (Placement(goal.stack, goal.environment, goal.application, draft.target, name) for name in names)
        new = [obj for each in placements for obj in tool_objects(deployer.tool, each, plain_http=plain_http)]
        files[steps.TOOL_OBJECTS] = dump_documents(_renamed(new, origins))
    release = _release(draft, goal, options.registry)
    files[steps.RELEASE] = dump_documents([release])
    tagged = images_by_tag(draft.objects, reader.visible(f"/api/v1/namespaces/{quote(draft.target, safe='')}/pods"))
    notes = [*([restart_warning(tagged)] if tagged else ()), *draft.losses, *reader.dependents(origins), *remarks]
    todo = steps.steps_of(
        draft,
        goal,
        options.folder,
        release=release["metadata"]["name"],
        is_new_stack=not existing,
        needs_change=options.tier is Tier.PRODUCTION,
    )
    text = "\n".join(_lines(notes, list(todo), _later_releases(draft)))
    _write(options.folder, {**files, "steps.txt": f"{text}\n"})
    click.echo(text)


class _Reader:
    """Reads objects in whichever API version the cluster prefers."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._groups = {group["name"]: group for group in api.read("/apis")["groups"]}

    def origin(self, namespace: str, text: str) -> Origin:
        """For a value of ``--from``."""
        given, _, name = text.partition("/")
        kind = next((kind for kind in ADOPTABLE if kind.lower() == given.lower()), None)
        if kind is None or not name:
            msg = f"--from {text!r}: write application/NAME, kustomization/NAME, or helmrelease/NAME"
            raise click.UsageError(msg)
        return _READERS[kind](self._lookup(kind, namespace, name), self._lookup)

    def template_options(self) -> list[str]:
        """What charts see of the cluster."""
        versions = ",".join(each["groupVersion"] for group in self._groups.values() for each in group["versions"])
        return [f"--kube-version={self._api.read('/version')['gitVersion']}", f"--api-versions={versions}"]

    def visible(self, path: str) -> Sequence[Manifest]:
        """A list that only adds to the notes."""
        with suppress(ForbiddenError, NotFoundError):
            return self._api.items(path)
        return ()

    def dependents(self, origins: Sequence[Origin]) -> Iterator[str]:
        """Objects of Flux that would wait forever for one that is deleted."""
        for origin in (origin for origin in origins if origin.deployer is DeployerType.FLUX):
            kind, own = origin.obj["kind"], origin.obj["metadata"]
            for other in self.visible(self._paths(kind, "")[0]):
                for needed in at(other, "spec", "dependsOn") or ():
                    namespace = needed.get("namespace") or other["metadata"]["namespace"]
                    if (namespace, needed["name"]) == (own["namespace"], own["name"]):
                        dependent = title({**other, "kind": kind})
                        yield f"{dependent} depends on {own['name']}: remove that before the last step"

    def _lookup(self, kind: str, namespace: str, name: str) -> Manifest:
        for path in self._paths(kind, f"namespaces/{quote(namespace, safe='')}/"):
            with suppress(NotFoundError):
                return self._api.read(f"{path}/{quote(name, safe='')}")
        msg = f"there is no {kind} {name} in namespace {namespace}: check its name and NAMESPACE"
        raise NotFoundError(msg)

    def _paths(self, kind: str, namespace: str) -> list[str]:
        """One for each version of the group, because a kind may be missing in the newest."""
        plural, _, group = RESOURCES[kind].partition(".")
        if group and group not in self._groups:
            msg = f"this cluster has no {RESOURCES[kind]}: check --context"
            raise CliError(msg)
        roots = [f"/apis/{each['groupVersion']}" for each in self._groups[group]["versions"]] if group else ["/api/v1"]
        return [f"{root}/{namespace}{plural}" for root in roots]


def _stack_values(
    draft: Draft, goal: Goal, options: Options, deployer: Deployer | None
) -> tuple[dict[str, Any], Sequence[str]]:
    """The values of a stack with this one environment and the rights that its objects need, and remarks on these."""
    values = starter(goal.stack, [goal.application], [options.tier], group_prefix=options.group_prefix)
    (environment,) = values["environments"]
    environment["name"] = goal.environment
    environment["spec"] |= {"autoPromote": False, "target": {"namespace": draft.target}}
    environment["spec"] |= {"deployer": deployer.dump()} if deployer else {}
    values["operator"] = {"namespace": options.root, "serviceAccount": "lockflight"}
    objects = [obj for component in draft.components for obj in component.objects]
    installation = Installation(goal.environment, options.tier, frozenset({""}), draft.target, objects)
    needs = chart_needs([installation], default_values()["deployer"]["rules"], alone=True)
    if needs.environments:
        entry = {"application": goal.application, "environments": needs.environments}
        values["needs"] = {f"{goal.application}-{goal.environment}": entry}
    return json.loads(json.dumps(values)), needs.remarks


def _renamed(objects: Sequence[dict[str, Any]], origins: Sequence[Origin]) -> Sequence[dict[str, Any]]:
    """With other names than the old objects, which still exist, and by whose names Argo CD finds what to prune."""
    taken = {origin.obj["metadata"]["name"] for origin in origins}
    for obj in objects:
        if (name := obj["metadata"]["name"]) in taken:
            obj["metadata"]["name"] = f"{name[:56].rstrip('-')}-pinned"
            if "sourceRef" in obj["spec"]:
                obj["spec"]["sourceRef"]["name"] = obj["metadata"]["name"]
    return objects


def _release(draft: Draft, goal: Goal, registry: Registry) -> dict[str, Any]:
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
    spec = {"application": goal.application, "version": goal.version, "takeOver": True, "components": components}
    if git := next((p.source for o in draft.origins for p in o.parts if isinstance(p.source, GitPath)), None):
        spec["source"] = {"repository": without_credentials(git.url), "revision": git.revision}
    metadata = {"name": default_name(goal.application, goal.version), "namespace": goal.stack}
    release = {"apiVersion": API_VERSION, "kind": "Release", "metadata": metadata, "spec": spec}
    try:
        Release.model_validate(release)
    except ValidationError as error:
        msg = f"this cannot be described as a Release: {first_problem(error)}"
        raise CliError(msg) from error
    for name, chart in generated.items():
        charts[name]["digest"] = registry.push(chart)
    return release


def _with_namespace(obj: Manifest, namespace: str) -> Manifest:
    """kubectl ignores it for cluster-scoped objects."""
    return {**obj, "metadata": {**obj["metadata"], "namespace": obj["metadata"].get("namespace") or namespace}}


def _later_releases(draft: Draft) -> str:
    names = [f"--release-name {c.name}={c.helm_release}" for c in draft.components if "releaseName" in c.settings]
    changed = [p.name for o in draft.origins for p in o.parts if p.kustomize or p.variables or p.common_metadata]
    return " ".join(
        (
            f"Later releases need the same components ({', '.join(component.name for component in draft.components)})"
            f"{' and ' if names else ''}{' '.join(names)}: whatever a release lacks is removed.",
            *(
                [f"The tool changed the manifests of {', '.join(changed)}: move these changes into your overlay."]
                if changed
                else ()
            ),
        )
    )


def _lines(notes: Sequence[str], todo: Sequence[steps.Step], closing: str) -> Iterator[str]:
    """Text that a shell reads as comments and commands."""

    def comment(first: str, text: str) -> list[str]:
        indent = f"# {' ' * len(first)}"
        wrapper = textwrap.TextWrapper(_WIDTH, f"# {first}", indent, break_long_words=False, break_on_hyphens=False)
        return wrapper.wrap(output.one_line(text))

    if notes:
        yield "# Read this first:"
        yield from (line for note in notes for line in comment("- ", note))
        yield ""
    for number, step in enumerate(todo, 1):
        yield from comment(f"{number}. ", step.text if step.commands else f"BY HAND: {step.text}")
        yield from map(shlex.join, step.commands)
        yield ""
    yield from comment("", closing)


def _write(folder: Path, files: Mapping[str, str]) -> None:
    try:
        # Values may contain passwords.
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        for name, text in files.items():
            (folder / name).write_text(text, encoding="utf-8")
    except OSError as error:
        msg = f"--output-dir {folder}: {error.strerror}"
        raise CliError(msg) from error
