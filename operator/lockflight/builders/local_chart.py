"""Renders a chart with the helm program on this machine."""

import json
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import click

from lockflight.memory import MIB
from lockflight.memory.files import check
from lockflight.policy.plans.cluster_scoped import defined_apis
from lockflight.policy.plans.data_objects import BUILT_IN_KINDS
from lockflight.policy.plans.manifests import ManifestError, read_manifest

Objects = tuple[Mapping[str, Any], ...]

_APIS: Final = (*BUILT_IN_KINDS, *(f"{api}/{kind}" for api, kinds in BUILT_IN_KINDS.items() for kind in kinds.split()))
"""Without a cluster, Helm knows API versions but not their kinds."""


@dataclass(frozen=True, slots=True)
class LocalChart:
    """A chart's folder or archive."""

    helm: str
    path: str
    options: Sequence[str] = ()
    """For every ``helm template``."""

    def objects(self, release: str, namespace: str, files: Sequence[str], values: Mapping[str, Any]) -> Objects:
        """What an installation and an upgrade contain, with hooks, tests, and the folder crds.

        ``values`` take precedence over ``files``. Raises click.ClickException.
        """
        for file in files:
            _check(file, 16 * MIB)
        command, text = self._template(release, namespace, files, values)
        installed = _objects(_run([*command, "--include-crds"], text))
        # Once its definitions exist, a chart may render objects of these kinds.
        command += [f"--api-versions={api}" for api in sorted(defined_apis(installed))]
        for attempt in ([*command, "--is-upgrade"], command):
            # A chart that keeps its passwords refuses to render an upgrade without the cluster.
            with suppress(click.ClickException):
                return (*installed, *_objects(_run(attempt, text)))
        return installed

    def manifest(
        self, release: str, namespace: str, values: Mapping[str, Any], *, is_upgrade: bool, hooks: bool = False
    ) -> Objects:
        """What Helm would record. Raises click.ClickException."""
        command, text = self._template(release, namespace, (), values)
        return _objects(_run([*command, f"--no-hooks={not hooks}", f"--is-upgrade={is_upgrade}"], text))

    def _template(
        self, release: str, namespace: str, files: Sequence[str], values: Mapping[str, Any]
    ) -> tuple[list[str], str | None]:
        """The command and its input."""
        command = [self.helm, "template", release, self.path, "--namespace", namespace, *self.options]
        command += [f"--api-versions={','.join(_APIS)}"]
        command += [f"--values={file}" for file in files]
        command += ["--values=-"] if values else []
        return command, json.dumps(values, ensure_ascii=False) if values else None


@contextmanager
def downloaded(helm: str, chart: str, options: Sequence[str], *, in_repository: bool) -> Iterator[str]:
    """The path of a chart. One that is not on this machine is pulled once, with ``options``."""
    if not in_repository and Path(chart).exists():
        _check(chart, 128 * MIB)
        yield str(Path(chart).absolute())
        return
    if chart.startswith((".", "/")) or (chart.endswith(".tgz") and "://" not in chart):
        msg = f"{chart} does not exist: name a chart's folder, its .tgz, or oci://HOST/PATH"
        raise click.ClickException(msg)
    with TemporaryDirectory() as folder:
        _run([helm, "pull", chart, "--destination", folder, *options])
        yield str(next(Path(folder).iterdir()))


def _check(file: str, limit: int) -> None:
    """Refuse a file that is too large, because Helm reads it whole, once for each rendering."""
    try:
        check(Path(file), limit)
    except OSError as error:
        msg = f"{file}: {error.strerror}"
        raise click.ClickException(msg) from error


def _run(command: Sequence[str], text: str | None = None) -> str:
    try:
        return subprocess.run(command, input=text, capture_output=True, encoding="utf-8", check=True).stdout
    except FileNotFoundError:
        msg = f"{command[0]} was not found: install Helm, or name it with --helm"
        raise click.ClickException(msg) from None
    except subprocess.CalledProcessError as error:
        raise click.ClickException(error.stderr.strip().removeprefix("Error: ")) from None


def _objects(text: str) -> Objects:
    try:
        return read_manifest(text)
    except ManifestError as error:
        msg = f"the chart renders to something that cannot be applied: {error}"
        raise click.ClickException(msg) from None
