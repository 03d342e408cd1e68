"""A packaged chart that is to be tried."""

import gzip
import json
import re
import subprocess
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

_VERSION = re.compile(r"(v?\d+)(?:\.(\d+))?(?:\.(\d+))?")
_MAX_STACK_NAME = 24
_SHORTENED_STACK_NAME = 10
"""Charts add their whole name to a Helm release that lacks it, and many names must fit into 63 characters."""
ENVIRONMENTS = ("integration", "production")


class StepError(Exception):
    """A step did not have the right result. The message is the cause."""


def output_of(result: subprocess.CompletedProcess[str]) -> str:
    """What a command has printed. Raises StepError with that if it has failed."""
    if result.returncode:
        raise StepError(result.stderr.partition("Error: ")[2] or f"{result.stderr} {result.stdout}")
    return result.stdout


@dataclass(frozen=True)
class Placement:
    """Where a chart is installed in one environment, and the values that it has only there."""

    namespace: str
    values: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True)
class PackagedChart:
    archive: Path
    name: str
    version: str

    @classmethod
    def read(cls, archive: Path) -> PackagedChart:
        """Raises StepError if the file is not a chart."""
        try:
            with gzip.open(archive) as tar, tarfile.open(fileobj=tar, mode="r|") as members:
                for member in members:
                    if member.name.partition("/")[2] == "Chart.yaml" and (content := members.extractfile(member)):
                        metadata = yaml.load(content.read(), Loader=yaml.BaseLoader)  # noqa: S506 - reads only text
                        return cls(archive, metadata["name"], metadata["version"])
        except (OSError, EOFError, KeyError, TypeError, tarfile.TarError, yaml.YAMLError) as error:
            raise StepError(f"not a packaged chart: {error}") from error
        raise StepError("not a packaged chart: it has no Chart.yaml")

    @property
    def values(self) -> Path | None:
        """The file NAME.values.yaml next to the archive, if there is one."""
        path = self.archive.with_name(f"{self.name}.values.yaml")
        return path if path.is_file() else None

    @property
    def values_option(self) -> tuple[str, ...]:
        return ("--values", str(self.values)) if self.values else ()

    @property
    def environments(self) -> Path | None:
        """The file NAME.environments.yaml next to the archive, if there is one."""
        path = self.archive.with_name(f"{self.name}.environments.yaml")
        return path if path.is_file() else None

    @property
    def successor(self) -> PackagedChart | None:
        """A later version in the folder next, if there is one."""
        charts = map(PackagedChart.read, sorted(self.archive.parent.glob(f"next/{self.name}-*.tgz")))
        return next((each for each in charts if each.name == self.name), None)

    def placement(self, environment: str) -> Placement:
        """Raises StepError if the file with the environments has anything else than their namespaces and values."""
        try:
            settings = dict(yaml.safe_load(self.environments.read_text()) or {}) if self.environments else {}
            if unknown := settings.keys() - set(ENVIRONMENTS):
                raise ValueError(f"there is no environment {', '.join(map(str, unknown))}")
            return Placement(**{"namespace": f"{self.stack}-{environment}", **settings.get(environment, {})})
        except (TypeError, ValueError, yaml.YAMLError) as error:
            expected = f"namespace and values for {' and '.join(ENVIRONMENTS)}"
            raise StepError(f"{self.name}.environments.yaml can only have {expected}: {error}") from error

    def helm_options(self, environment: str) -> tuple[str, ...]:
        """With these, plain Helm renders it as it is in the environment."""
        placement = self.placement(environment)
        own = ("--set-json", json.dumps(placement.values)) if placement.values else ()
        return ("-n", placement.namespace, *self.values_option, *own)

    @property
    def stack(self) -> str:
        """The name of its stack and application."""
        name = re.sub(r"[^a-z0-9]+", "-", self.name.lower())
        return (name if len(name) <= _MAX_STACK_NAME else name[:_SHORTENED_STACK_NAME]).strip("-")

    @property
    def helm_release(self) -> str:
        return f"{self.stack}-app"

    @property
    def next_version(self) -> str:
        """The next patch version."""
        found = _VERSION.match(self.version)
        if found is None:
            raise StepError(f"{self.version} is not a version")
        return f"{found[1]}.{found[2] or 0}.{int(found[3] or 0) + 1}"

    def unpack(self, folder: Path) -> Path:
        """Returns the chart's folder."""
        with tarfile.open(self.archive) as members:
            members.extractall(folder, filter="data")
        return next(folder.iterdir())
