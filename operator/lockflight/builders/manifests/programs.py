"""Runs Kustomize and Helm on this machine."""

import gzip
import os
import re
import shutil
import subprocess
import tarfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from lockflight.builders.manifests.chart import TIMESTAMP, GeneratedChart, pack_chart, version_with_hash
from lockflight.operations.common.errors import CliError
from lockflight.policy.plans.values.file import read_values_file

_SECONDS: Final = 120
_NO_TLS: Final = "server gave HTTP response to HTTPS client"
DIGEST_LINE: Final = re.compile(r"^Digest: (sha256:[0-9a-f]{64})\s*$", re.MULTILINE)


def kustomize(folder: Path) -> tuple[bytes, str]:
    """The output of Kustomize, and its warnings. Plugins, functions, and Helm stay disabled. Raises CliError."""
    for program, command in (("kustomize", "build"), ("kubectl", "kustomize")):
        if path := shutil.which(program):
            result = _run([path, command, str(folder.absolute())])
            if result.returncode == 0:
                return result.stdout, result.stderr.decode(errors="replace").strip()
            msg = f"{folder}: {program} {command} failed: {_error_of(result)}"
            if re.search(r"--enable-helm|plugins disabled|plugin root", msg):
                msg += ". Plugins and helmCharts are not run: release a chart as a --component of its own"
            raise CliError(msg)
    msg = f"{folder} needs Kustomize, but neither kustomize nor kubectl is on the PATH: install one of them"
    raise CliError(msg)


@dataclass(frozen=True, slots=True)
class Registry:
    """Where generated charts are stored. Helm logs in, with the credentials that it has."""

    url: str
    helm: str = "helm"
    plain_http: bool = False

    def push(self, chart: GeneratedChart) -> str:
        """The digest of the chart, which is pushed unless it is there. Raises CliError.

        A tag is never moved: a registry may forbid that, or delete the chart that an existing release needs.
        """
        with TemporaryDirectory() as folder:
            reference = f"{self.url}/{chart.name}"
            result = self._helm("pull", reference, "--version", chart.version, "--destination", folder)
            if result.returncode == 0:
                if not any(_has_content(file, chart) for file in Path(folder).iterdir()):
                    msg = f"{reference} has other content under version {chart.version}: give another version"
                    raise CliError(msg)
            else:
                archive = Path(folder, "chart.tgz")
                archive.write_bytes(chart.archive)
                # Helm writes this time into the OCI manifest, of which the digest is taken.
                os.utime(archive, (TIMESTAMP, TIMESTAMP))
                result = self._helm("push", str(archive), self.url)
        if result.returncode:
            error = _error_of(result)
            msg = f"cannot push {reference}, so no release was created: {error}. {self._advice(error)}"
            raise CliError(msg)
        digest = DIGEST_LINE.search((result.stdout + b"\n" + result.stderr).decode(errors="replace"))
        if digest is None:
            msg = f"{self.helm} did not print the digest of {reference}: use Helm 3.13 or later"
            raise CliError(msg)
        return digest[1]

    def package(self, folder: Path, version: str, *, is_exact: bool) -> GeneratedChart:
        """A chart's folder as Helm packages it, but the same archive for the same files. Raises CliError.

        Unless ``is_exact``, the version gets a hash of the content.
        """
        with TemporaryDirectory() as scratch:
            result = self._helm("package", str(folder.absolute()), "--destination", scratch)
            if result.returncode:
                error = _error_of(result)
                advice = f"run helm dependency build {folder}" if "missing in charts/" in error else ""
                msg = f"cannot package {folder}: {error}"
                raise CliError(msg, advice=advice)
            with tarfile.open(next(Path(scratch).iterdir())) as archive:
                members = ((each.name.partition("/")[2], archive.extractfile(each)) for each in archive)
                files = {path: content.read() for path, content in members if content}
        metadata = read_values_file(files["Chart.yaml"])
        version = version if is_exact else version_with_hash(metadata["name"], version, files)
        return pack_chart({**metadata, "version": version}, files)

    def _advice(self, error: str) -> str:
        host = self.url.removeprefix("oci://").partition("/")[0]
        if _NO_TLS in error and not self.plain_http:
            return f"{host} answers without TLS. If that is intended, as for a development registry, add --plain-http"
        return f"Check that the repository exists and that you may push to it; log in with: helm registry login {host}"

    def _helm(self, *arguments: str) -> subprocess.CompletedProcess[bytes]:
        if shutil.which(self.helm) is None:
            msg = f"{self.helm} was not found, and is needed for --push: install Helm, or name it with --helm"
            raise CliError(msg)
        transport = ["--plain-http"] if self.plain_http and arguments[0] != "package" else []
        return _run([self.helm, *arguments, *transport])


def _has_content(file: Path, chart: GeneratedChart) -> bool:
    """Whether the file is this chart. It is compared uncompressed, as the compression depends on the library."""
    content = gzip.decompress(chart.archive)
    try:
        with gzip.open(file) as stored:
            return stored.read(len(content) + 1) == content
    except OSError, EOFError:
        return False


def _run(command: Sequence[str]) -> subprocess.CompletedProcess[bytes]:
    environment = {**os.environ, "TZ": "UTC"}
    try:
        return subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=_SECONDS, env=environment
        )
    except subprocess.TimeoutExpired:
        msg = f"{' '.join(command[:3])} took longer than {_SECONDS} s: check that this machine reaches what it names"
        raise CliError(msg) from None
    except OSError as error:
        msg = f"cannot run {command[0]}: {error.strerror}"
        raise CliError(msg) from error


def _error_of(result: subprocess.CompletedProcess[bytes]) -> str:
    lines = (line for line in result.stderr.decode(errors="replace").splitlines() if not line.startswith("# Warning"))
    text = " ".join(" ".join(lines).split()).removeprefix("Error: ").removeprefix("error: ").removesuffix(".")
    return text or f"exit code {result.returncode}"
