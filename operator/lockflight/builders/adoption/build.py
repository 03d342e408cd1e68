"""Builds on this machine, with Git, Kustomize, and Helm, the objects that Argo CD or Flux builds from a source.

``lockflight adopt`` needs them to draft a release that matches what already runs. A ``Part`` is one source, and a
"record" is the revision that Helm has stored for it.
"""

import hashlib
import os
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from typing import Any, Final

import click

from lockflight.api.common import Manifest
from lockflight.api.schema import annotation, at
from lockflight.builders.adoption.archive import chart_metadata, content_of, file_in_chart, with_version
from lockflight.builders.adoption.comparison import Comparison
from lockflight.builders.adoption.fitting import Fit, fitted
from lockflight.builders.adoption.helm_record import HelmRecord, leaves, restarted_workloads
from lockflight.builders.adoption.origin import Folder, GitPath, Parameter, Part, ValuesFile
from lockflight.builders.adoption.texts import substitute, with_parameter
from lockflight.builders.adoption.withheld import Secrecy, text_paths
from lockflight.builders.local_chart import LocalChart
from lockflight.builders.manifests.chart import TIMESTAMP, GeneratedChart
from lockflight.builders.manifests.programs import DIGEST_LINE
from lockflight.builders.manifests.sources import KUSTOMIZATIONS, SUFFIXES, read_objects
from lockflight.builders.release_source import without_credentials
from lockflight.builders.release_spec import merged, read_values, values_from
from lockflight.operations.common.errors import CliError
from lockflight.policy.common.digests import content_digest
from lockflight.policy.common.yaml import YamlError, read_documents
from lockflight.policy.plans.adoption import is_spent_hook
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.manifests import objects_in
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.deployers.settings.patterns import glob
from lockflight.policy.targets.drift.facts import is_test_hook
from lockflight.writers.yaml_output import dump_documents

_SECONDS: Final = 300
_SUBSTITUTE: Final = "kustomize.toolkit.fluxcd.io/substitute"
_PATCHES: Final = "spec.postRenderers or spec.commonMetadata"
_HELM_RELEASE_LABEL: Final = "helm.toolkit.fluxcd.io/"


@dataclass(frozen=True, slots=True)
class Built:
    """A source and its objects."""

    part: Part
    objects: Sequence[Manifest]
    chart: Mapping[str, str] | GeneratedChart | None = None
    """One that a registry has, one from Git that has to be pushed, or None for manifests."""
    values: Mapping[str, Any] = field(default_factory=dict)
    notes: Sequence[str] = ()
    """Where it is not what the source says, or not what runs."""

    def withhold(self, secrecy: Secrecy) -> tuple[dict[str, Any], dict[str, str]]:
        """Return the values for the Release, with placeholders for secrets, and those secrets by path."""
        secrecy = replace(secrecy, secret=[*secrecy.secret, *text_paths(self.part.secret_values)])
        return secrecy.withhold(merged([self.values, self.part.secret_values]), self.objects)


@dataclass(frozen=True, slots=True)
class Builder:
    """Builds sources in the folder ``scratch``. Every method raises click.ClickException."""

    scratch: Path
    helm: str = "helm"
    plain_http: bool = False
    template_options: Sequence[str] = ()
    """What charts see of the cluster."""
    clones: Sequence[Path] = ()
    """Local repositories, which are tried first."""
    can_push: bool = False
    """Whether there is a registry for a chart that stands in for the published one."""
    secrecy: Secrecy = Secrecy()
    read_live: Callable[[Manifest, str], Manifest | None] = lambda *_: None
    """Returns what runs of a manifest in a namespace."""

    def build(self, part: Part, namespace: str) -> Built:
        """Build the source as the tool does."""
        if not isinstance(part.source, GitPath):
            return self._chart(part, namespace, *self.pull(part.source))
        folder = self._checked_out(part.source)
        if not folder.is_dir():
            msg = f"{without_credentials(part.source.url)} has no folder {part.source.path} at {part.source.revision}"
            raise CliError(msg)
        if overrides := [file.name for file in folder.glob(".argocd-source*.yaml")]:
            msg = f"{part.source.path}/{overrides[0]} overrides the source: move its settings to the Application first"
            raise CliError(msg)
        if part.helm_release and (folder / "Chart.yaml").is_file():
            return self._chart(part, namespace, *self._package(folder))
        return Built(part, [_finished(obj, part) for obj in _manifests(folder, part)])

    def _checked_out(self, place: GitPath) -> Path:
        """The file or folder in a clone that has exactly that commit, without the edits for another source."""
        if not re.fullmatch(r"[0-9a-f]{7,64}|HEAD", place.revision):
            msg = f"{place.revision!r} is not a commit: let the tool apply {place.path} once"
            raise CliError(msg)
        clone = self.scratch / hashlib.sha256(f"{place.url} {place.revision}".encode()).hexdigest()[:16]
        if not clone.exists():
            source = next((str(each) for each in self.clones if _has_commit(each, place.revision)), place.url)
            try:
                _run("git", "clone", "--quiet", "--no-checkout", "--", source, str(clone))
            except CliError as error:
                cause = error.message.replace(place.url, without_credentials(place.url))
                msg = f"{cause}. If you have a clone with commit {place.revision[:12]}, name it with --clone"
                raise CliError(msg) from None
        _run("git", "-C", str(clone), "checkout", "--quiet", "--force", "--detach", place.revision)
        _run("git", "-C", str(clone), "clean", "--quiet", "-fdx")
        path = (clone / place.path.lstrip("/")).resolve()
        if not path.is_relative_to(clone.resolve()):
            msg = f"{place.path} is outside of the Git repository"
            raise CliError(msg)
        return path

    def pull(self, chart: Mapping[str, str]) -> tuple[Path, Mapping[str, str]]:
        """The archive, and ``chart`` of a component with its digest."""
        folder = Path(mkdtemp(dir=self.scratch))
        where = [f"--repo={chart['repository']}"] if "repository" in chart else []
        reference = chart.get("oci") or chart["name"]
        if "digest" in chart:
            reference += f"@{chart['digest']}"
        else:
            where.append(f"--version={chart['version']}")
        printed = _run(self.helm, "pull", *self._transport, *where, f"--destination={folder}", "--", reference)
        archive = next(folder.iterdir())
        found = DIGEST_LINE.search(printed) if "oci" in chart else None
        digest = found[1] if found else content_digest(content_of(archive))
        # The tag of a chart that is named by its digest need not be a version.
        version = {"version": str(chart_metadata(archive)["version"])} if "digest" in chart else {}
        return archive, {**chart, **version, "digest": digest}

    def _package(self, folder: Path) -> tuple[Path, GeneratedChart]:
        packaged = Path(mkdtemp(dir=self.scratch))
        # Helm accepts a repeated key, and nobody can edit the commit that runs.
        if read_values(str(folder / "Chart.yaml"), "chart", is_strict=False).get("dependencies"):
            verb = "build" if (folder / "Chart.lock").is_file() else "update"
            _run(self.helm, "dependency", verb, *self._transport, str(folder))
        # The archive has the times of the files, and has to be the same if the command is repeated.
        for file in folder.rglob("*"):
            os.utime(file, (TIMESTAMP, TIMESTAMP), follow_symlinks=False)
        _run(self.helm, "package", str(folder), f"--destination={packaged}")
        archive = next(packaged.iterdir())
        metadata = chart_metadata(archive)
        return archive, GeneratedChart(metadata["name"], str(metadata["version"]), content_of(archive))

    def _chart(self, part: Part, namespace: str, archive: Path, chart: Mapping[str, str] | GeneratedChart) -> Built:
        """The chart, or what stands in for it if it does not render what Flux has deployed."""
        built, record = self._render(part, namespace, archive, chart), part.record
        if part.is_post_rendered:
            return self._post_rendered(built, namespace, archive)
        if record is None:
            return self._like_live_objects(built, namespace, archive)
        version = record.chart["version"]
        built, problem = self._like_record(built, record, namespace, archive)
        needs_copy = problem or (self.can_push and restarted_workloads(built.objects, record))
        if needs_copy and version != str(chart_metadata(archive)["version"]):
            copy = GeneratedChart(record.chart["name"], version, with_version(archive, version))
            archive = Path(mkdtemp(dir=self.scratch), archive.name)
            archive.write_bytes(copy.archive)
            built, problem = self._like_record(self._render(part, namespace, archive, copy), record, namespace, archive)
            cause = f"Flux changed the chart's version to {version}, and the objects have that version"
            if not problem and not self.can_push:
                problem = f"{cause}: add --push oci://HOST/PATH, for a copy of the chart with it"
            built = replace(built, notes=[*built.notes, f"{cause}: the first release has a copy of the chart with it"])
        if problem:
            msg = f"{part.name} cannot be adopted: {problem}"
            raise CliError(msg)
        return built

    def _like_record(self, built: Built, record: HelmRecord, namespace: str, archive: Path) -> tuple[Built, str]:
        """Fit the values to Helm's record. Also return why the operator would still refuse them, if it would."""
        comparison = Comparison(LocalChart(self.helm, str(archive), self.template_options), record, namespace)
        fit = comparison.fit(merged([built.values, built.part.secret_values]))
        secrets = dict(leaves(built.part.secret_values))
        if edited := [path for path, value in leaves(fit.values) if secrets.get(path, value) != value]:
            advice = "put it in quotes in its Secret, and let Flux deploy that"
            return built, f"the next release would print the number in {join_names(edited, 5)} differently: {advice}"
        built = self._with_fit(built, fit, namespace, archive)
        return built, comparison.problem(fit.values, *built.withhold(self.secrecy))

    def _like_live_objects(self, built: Built, namespace: str, archive: Path) -> Built:
        """Fit the values to the live objects. Argo CD keeps no record, but also uses Helm 3 and ``--set``."""
        local, namespace = LocalChart(self.helm, str(archive), self.template_options), namespace or "default"
        running: list[Manifest] = []
        for obj in built.objects:
            with suppress(CliError):
                running += filter(None, [self.read_live(obj, namespace)])
        if not running:
            return built
        render = partial(local.manifest, built.part.helm_release, namespace, is_upgrade=False, hooks=True)
        fit = fitted(built.values, render, running, archive)
        return self._with_fit(built, fit, namespace, archive)

    def _with_fit(self, built: Built, fit: Fit, namespace: str, archive: Path) -> Built:
        if not fit.notes:
            return built
        again = self._render(replace(built.part, values=[fit.values]), namespace, archive, built.chart or {})
        return replace(again, part=built.part, notes=fit.notes)

    def _post_rendered(self, built: Built, namespace: str, archive: Path) -> Built:
        """The patched objects as manifests, because a component's chart is applied as it renders."""
        record = built.part.record
        if record is None:
            alternative = ", or run this with the permission to get the Secret in which Helm has recorded them"
        elif self._spreads_secrets(built, namespace, archive):
            alternative = ", because values from a Secret reach other objects than Secrets"
        elif not all(is_spent_hook(hook) or is_test_hook(hook) for hook in record.hooks):
            alternative = ", because plain manifests would lose the chart's hooks for a rollback or a deletion"
        elif not self.can_push:
            alternative = ", or add --push oci://HOST/PATH"
        else:
            note = (
                f"{_PATCHES}: the first release has the patched objects as manifests, without the chart's "
                "hooks. For later ones, set the same through the chart's values, or patch its output in CI and "
                "release that with --manifests"
            )
            return Built(built.part, _recorded_manifests(record), notes=[note])
        msg = (
            f"{built.part.name} cannot be adopted: the chart lacks the patches in {_PATCHES}. Set the same through "
            f"the chart's values first, and remove them{alternative}"
        )
        raise CliError(msg)

    def _spreads_secrets(self, built: Built, namespace: str, archive: Path) -> bool:
        """Whether any object but a Secret depends on the secret values."""
        if not built.part.secret_values:
            return False
        try:
            part = replace(built.part, secret_values=_altered(built.part.secret_values))
            other = self._render(part, namespace, archive, {})
        except click.ClickException:
            return True
        return _without_secrets(built.objects) != _without_secrets(other.objects)

    def _render(self, part: Part, namespace: str, archive: Path, chart: Mapping[str, str] | GeneratedChart) -> Built:
        values: dict[str, Any] = {}
        for layer in part.values:
            if isinstance(layer, Parameter):
                values = with_parameter(values, layer)
            else:
                values = merged([values, self._values_in(layer, archive) if isinstance(layer, ValuesFile) else layer])
        local = LocalChart(self.helm, str(archive), self.template_options)
        objects: dict[object, Manifest] = {}
        for obj in local.objects(part.helm_release, namespace or "default", (), merged([values, part.secret_values])):
            objects.setdefault((identity_of(obj), at(obj, "metadata", "namespace")), obj)
        return Built(part, list(objects.values()), chart, values)

    def _values_in(self, file: ValuesFile, archive: Path) -> Mapping[str, Any]:
        if isinstance(file.place, GitPath):
            name, path = file.place.path, self._checked_out(file.place)
            content = content_of(path) if path.is_file() else None
        else:
            name, content = file.place, file_in_chart(archive, file.place)
        if content is None and not file.is_optional:
            msg = f"the values file {name} does not exist"
            raise CliError(msg)
        return values_from(content or b"", name)

    @property
    def _transport(self) -> list[str]:
        return ["--plain-http"] if self.plain_http else []


def _manifests(folder: Path, part: Part) -> list[Manifest]:
    """Build a folder's objects. Like both tools, write the options into its kustomization, or generate one."""
    file = next((folder / name for name in KUSTOMIZATIONS if (folder / name).is_file()), None)
    entries = [] if file else list(_entries(folder, folder, part.folder))
    if file is None and not part.kustomize:
        return [obj.content for entry in entries for obj in read_objects(entry)]
    written = read_values(str(file), "kustomization") if file else {}
    written = written or {"resources": [str(entry.relative_to(folder)) for entry in entries]}
    for key, added in part.kustomize.items():
        own = written.get(key)
        if key in ("images", "replicas"):
            own = [each for each in own or () if each.get("name") not in {new["name"] for new in added}]
        written[key] = [*own, *added] if isinstance(own, list) else own | added if isinstance(own, dict) else added
    if part.kustomize:
        file = file or folder / KUSTOMIZATIONS[0]
        file.unlink(missing_ok=True)
        file.write_text(dump_documents([written]), encoding="utf-8")
    return [obj.content for obj in read_objects(folder)]


def _entries(root: Path, folder: Path, selection: Folder) -> Iterator[Path]:
    """The manifests in a folder, and the folders in it that have a kustomization."""
    for entry in sorted(folder.iterdir()):
        name = str(entry.relative_to(root))
        if entry.name.startswith(".") or entry.is_symlink():
            continue
        if not entry.is_dir():
            is_selected = glob(selection.include or "*").matches(name) and not glob(selection.exclude).matches(name)
            if is_selected and entry.suffix == ".jsonnet":
                msg = f"{name} is Jsonnet: run that in CI, and release its output with release create --take-over"
                raise CliError(msg)
            if is_selected and entry.suffix in SUFFIXES and b"apiVersion" in content_of(entry).replace(b"\0", b""):
                yield entry
        elif selection.recurse and any((entry / each).is_file() for each in KUSTOMIZATIONS):
            yield entry
        elif selection.recurse:
            yield from _entries(root, entry, selection)


def _finished(obj: Manifest, part: Part) -> Manifest:
    """The object after what Flux does to the output of Kustomize."""
    is_disabled = "disabled" in (annotation(obj, _SUBSTITUTE), at(obj, "metadata", "labels", _SUBSTITUTE))
    if part.variables is not None and not is_disabled and obj["kind"] != "Secret":
        what = f"{obj['kind']} {at(obj, 'metadata', 'name')}"
        text, unknown = substitute(dump_documents([obj]), part.variables)
        if unknown and part.secrets_with_variables:
            msg = (
                f"{what} has the variables {join_names(unknown, 5)}, which may come from Secret "
                f"{', '.join(part.secrets_with_variables)}. Everybody who can pull a release could read them: move "
                "them to a ConfigMap first, or let the pods read the Secret"
            )
            raise CliError(msg)
        try:
            (obj,) = (each for document in read_documents(text) for each in objects_in(document))
        except (YamlError, ValueError) as error:
            msg = f"{what} is not valid with its variables substituted: {error}"
            raise CliError(msg) from None
    return merged([obj, {"metadata": part.common_metadata}])


def _recorded_manifests(record: HelmRecord) -> list[Manifest]:
    """Return the objects and tests in Helm's record, without the labels that name the HelmRelease."""
    objects: list[Manifest] = []
    for obj in (*record.objects, *filter(is_test_hook, record.hooks)):
        labels = at(obj, "metadata", "labels") or {}
        labels = {key: value for key, value in labels.items() if not key.startswith(_HELM_RELEASE_LABEL)}
        objects.append({**obj, "metadata": {**obj["metadata"], "labels": labels}})
    return objects


def _without_secrets(objects: Sequence[Manifest]) -> list[Manifest]:
    """Return the objects that would be released as manifests: no Secrets, and no hooks but tests."""
    return [obj for obj in objects if obj["kind"] != "Secret" and (is_test_hook(obj) or not is_hook(obj))]


def _altered(value: Any) -> Any:
    """Return a copy in which each value is replaced by a different one of the same type."""
    match value:
        case Mapping():
            return {key: _altered(member) for key, member in value.items()}
        case list():
            return [_altered(member) for member in value]
        case bool():
            return not value
        case int() | float():
            return value + 1
        case str():
            return f"{'y' if value.startswith('x') else 'x'}{value[::-1]}z"
    return value


def _has_commit(clone: Path, revision: str) -> bool:
    with suppress(CliError):
        return _run("git", "-C", str(clone), "cat-file", "-t", revision).strip() == "commit"
    return False


def _run(*command: str) -> str:
    """Run a program, and return what it prints. Git may only use transports that run nothing."""
    name = Path(command[0]).name
    try:
        result = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            check=False,
            timeout=_SECONDS,
            env={**os.environ, "GIT_ALLOW_PROTOCOL": "https:http:ssh:git:file", "TZ": "UTC"},
        )
    except FileNotFoundError:
        msg = f"{command[0]} was not found: install it"
        raise CliError(msg) from None
    except subprocess.TimeoutExpired:
        msg = f"{name} took longer than {_SECONDS} s: check that this machine reaches the source"
        raise CliError(msg) from None
    if result.returncode:
        msg = f"{name} failed: {' '.join(result.stderr.split()).removeprefix('Error: ').removesuffix('.')}"
        raise CliError(msg)
    return f"{result.stdout}\n{result.stderr}"
