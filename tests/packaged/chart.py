"""A packaged chart that is to be tried."""

import gzip
import re
import tarfile
from dataclasses import dataclass
from pathlib import Path

import yaml

_VERSION = re.compile(r"(v?\d+)(?:\.(\d+))?(?:\.(\d+))?")
_MAX_STACK_NAME = 24


class StepError(Exception):
    """A step did not have the right result. The message is the cause."""


@dataclass(frozen=True)
class PackagedChart:
    archive: Path
    name: str
    version: str

    @classmethod
    def read(cls, archive: Path) -> "PackagedChart":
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
    def stack(self) -> str:
        """The name of its stack and application."""
        return re.sub(r"[^a-z0-9]+", "-", self.name.lower())[:_MAX_STACK_NAME].strip("-")

    @property
    def next_version(self) -> str:
        """The next patch version."""
        found = _VERSION.match(self.version)
        if found is None:
            raise StepError(f"{self.version} is not a version")
        return f"{found[1]}.{found[2] or 0}.{int(found[3] or 0) + 1}"

    def unpack(self, folder: Path) -> Path:
        """Returns the chart's folder."""
        with gzip.open(self.archive) as tar, tarfile.open(fileobj=tar, mode="r|") as members:
            members.extractall(folder, filter="data")
        return next(folder.iterdir())
