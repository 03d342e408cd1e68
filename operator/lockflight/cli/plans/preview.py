"""``diff -f``: reads the files of a pull request, and prints what they would do."""

import asyncio
import sys
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from lockflight.adapters.helm_program import DISCOVERY, capabilities_of
from lockflight.adapters.own_helm import OwnHelm
from lockflight.api.common import Manifest
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_written
from lockflight.api.models import Living
from lockflight.api.release import Release
from lockflight.builders.release_spec import read_values
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.rules.process_sources import InvalidFileError, parse_source, read_texts
from lockflight.insight.plans.preview import Preview, Verdict, as_markdown, sections
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import FAILED, UNREACHABLE, UnreachableError
from lockflight.operations.plans.preview import Proposal, StackPreview, check_clusters, read_stack
from lockflight.operations.plans.preview_ports import Inputs
from lockflight.policy.plans.values.file import write_values_file
from lockflight.policy.rules.unknown_names import unknown_environments
from lockflight.readers.crd_schema import refused_edits


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewOptions:
    """The options of ``diff -f``."""

    files: Sequence[str]
    environments: Sequence[str]
    markdown: bool
    show_values: bool
    example_values: str | None
    helm: str
    plain_http: bool


@dataclass(slots=True)
class _Files:
    objects: dict[tuple[str, str, str], Release | Environment] = field(default_factory=dict)
    config_maps: dict[tuple[str, str], Manifest] = field(default_factory=dict)
    others: list[Living] = field(default_factory=list)
    """Releases, promotions, and changes, which name environments."""


def show_preview(app: App, options: PreviewOptions) -> None:
    """Print the preview, and exit with 1 if something would be refused, or with 5 if it is incomplete."""
    preview = Preview()
    examples = read_values(options.example_values, "--example-values") if options.example_values else {}
    files = _read_files(app, options, preview)
    # The planner's log must not get into the JSON or the comment.
    with TemporaryDirectory() as folder, redirect_stdout(sys.stderr):
        helm, from_cluster = own_helm(app, options, Path(folder)), partial(app.api.config, "ConfigMap")
        inputs = Inputs(helm, files.config_maps, from_cluster, write_values_file(examples))
        asyncio.run(_preview_stacks(app, files, inputs, options.environments, preview))
    if app.as_data:
        output.show_data(app, preview.dump())
    elif options.markdown:
        click.echo(as_markdown(preview, values=options.show_values))
    else:
        for heading, lines in sections(preview, values=True):
            output.heading(heading)
            click.echo("".join(f"  {line}\n" for line in lines))
        output.line(preview.conclusion)
    for verdict, code in ((Verdict.REFUSED, FAILED), (Verdict.UNKNOWN, UNREACHABLE)):
        if preview.findings(verdict):
            raise click.exceptions.Exit(code)


def own_helm(app: App, options: PreviewOptions, folder: Path) -> OwnHelm:
    """The user's Helm, for which charts see this cluster. Everybody may read its version and its APIs."""
    capabilities = capabilities_of(app.api.read("/version"), [app.api.read(p, DISCOVERY) for p in ("/api", "/apis")])
    try:
        return OwnHelm(options.helm, folder, capabilities, plain_http=options.plain_http)
    except FileNotFoundError:
        msg = f"{options.helm} was not found, and is needed to render the charts"
        raise UnreachableError(msg, advice="install Helm, or name it with --helm") from None


def _read_files(app: App, options: PreviewOptions, preview: Preview) -> _Files:
    """A file that the API server would refuse is a finding. Raises CliError if one cannot be read."""
    files, texts, has_other_rules = _Files(), read_texts(options.files), False
    if not texts:
        msg = f"{', '.join(options.files)} has no YAML or JSON file: name the files with your Releases and Environments"
        raise InvalidFileError(msg)
    for name, text in texts.items():
        try:
            source = parse_source(name, text, app.root, options.helm, app.namespace)
        except InvalidFileError as error:
            for problem in error.message.splitlines():
                preview.add(Verdict.REFUSED, name, problem.removeprefix(f"{name}: "))
            continue
        for finding in source.findings:
            preview.add(Verdict.REFUSED, finding.rule, finding.message)
        for repeated in source.repeated_keys:
            preview.add(Verdict.WARNING, name, repeated)
        files.config_maps |= source.config_maps
        files.others += source.others
        invalid = {each.rule for each in source.findings}
        for obj in (each for each in source.objects() if isinstance(each, Release | Environment)):
            key = (obj.kind, obj.metadata.namespace, obj.metadata.name)
            subject = f"{key[0]} {key[1]}/{key[2]}"
            if subject not in invalid and files.objects.setdefault(key, obj).spec != obj.spec:
                preview.add(Verdict.REFUSED, subject, f"{name} defines it again, with other content: keep only one")
        has_other_rules |= any(not isinstance(each, Environment) for each in source.rules.values())
    if has_other_rules:
        preview.add(Verdict.NOT_CHECKED, "the files", "calendars, freezes, and patterns: see lockflight process check")
    return files


async def _preview_stacks(app: App, files: _Files, inputs: Inputs, only: Sequence[str], preview: Preview) -> None:
    objects = files.objects.values()
    stacks = sorted({each.metadata.namespace for each in objects} - {app.root}) or [app.namespace]
    for stack in stacks:
        own = [each for each in objects if each.metadata.namespace in (stack, app.root)]
        session = replace(app, chosen_namespace=stack)
        before = read_stack(session, _proposal(own), preview)
        proposal = replace(_proposal(list(_to_apply(own, before, preview))), only=only)
        names = {
            *before.effective_environments,
            *(e.metadata.name for e in proposal.environments if e.metadata.namespace == stack),
        }
        if unknown := set(only) - names:
            msg = f"--env: {stack} has no environment {min(unknown)}: use one of {', '.join(sorted(names))}"
            raise click.UsageError(msg)
        if proposal.releases and not names:
            preview.add(Verdict.REFUSED, stack, "this namespace has no environments: check metadata.namespace")
        for each in files.others:
            if each.metadata.namespace == stack and (warning := unknown_environments(each, names)):
                preview.add(Verdict.WARNING, f"{each.kind} {stack}/{each.metadata.name}", warning)
        check_clusters(session, before, proposal, preview)
        await StackPreview(before, proposal, inputs, preview).run()
    for subject in (f"{kind} {place}/{name}" for kind, place, name in files.objects if place == app.root):
        if subject in preview.subjects:
            others = f"what this baseline changes in other stacks than {', '.join(stacks)}"
            preview.add(Verdict.NOT_CHECKED, subject, f"{others}: preview it by itself, with -n for each")


def _proposal(objects: Sequence[Release | Environment]) -> Proposal:
    releases = [each for each in objects if isinstance(each, Release)]
    return Proposal(releases, [each for each in objects if isinstance(each, Environment)])


def _to_apply(
    objects: Sequence[Release | Environment], before: StackObjects, preview: Preview
) -> Iterator[Release | Environment]:
    """The new releases and the environments, without those whose edit the API server would refuse."""
    for obj in objects:
        meta = obj.metadata
        stored = as_written(before.store.get(type(obj), meta.namespace, meta.name))
        is_edited = stored is not None and stored.spec != obj.spec
        refusals = refused_edits(obj.kind, stored.spec.dump(), obj.spec.dump()) if stored and is_edited else []
        for refusal in refusals:
            preview.add(Verdict.REFUSED, f"{obj.kind} {meta.namespace}/{meta.name}", refusal)
        if not refusals and (stored is None or isinstance(obj, Environment)):
            yield obj
