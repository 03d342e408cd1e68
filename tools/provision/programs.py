"""The programs of the embedded cluster: downloaded where a publisher offers them, else built from source."""

import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from provision.downloads import Archive, download, pinned_archives, pinned_substitutes, this_platform
from provision.files import write_text
from provision.golang import GoBuild
from provision.steps import ProvisionError

PACKAGES = {
    "etcd": "go.etcd.io/etcd/server/v3",
    "helm": "helm.sh/helm/v4/cmd/helm",
    "kube-apiserver": "k8s.io/kubernetes/cmd/kube-apiserver",
    "kube-controller-manager": "k8s.io/kubernetes/cmd/kube-controller-manager",
    "kube-scheduler": "k8s.io/kubernetes/cmd/kube-scheduler",
    "kubectl": "k8s.io/kubernetes/cmd/kubectl",
    "kwok": "sigs.k8s.io/kwok/cmd/kwok",
    "registry": "github.com/olareg/olareg/cmd/olareg",
    "helm-engine": "./helm-engine",
    "celcheck": "./celcheck",
}
"""The Go package of each program."""

COSIGN = {"cosign": "github.com/sigstore/cosign/v3/cmd/cosign"}
"""Tests sign evidence with it. It is pinned in `tools/cosign`, so that its many modules stay out of the image's."""

VERIFIER = {"sigstore-verifier": "../sigstore-verifier"}
"""Verifies keyless signatures. Its module has the versions of `tools/go.mod`, so that both use what Go has compiled."""

NAMES = (*PACKAGES, *VERIFIER, *COSIGN)

NOT_FOR_DEMO = ("celcheck", "helm-engine", "sigstore-verifier", "cosign")
"""Programs that the demo can do without."""

NOT_FOR_QUICK = ("celcheck", "sigstore-verifier", "cosign")
"""Programs that no test of `make test` starts."""


class Programs:
    """A folder of programs, and a note of what each was made from: when that changes, the program is made again."""

    def __init__(
        self,
        folder: Path,
        build: GoBuild,
        pins: Path,
        packages: Mapping[str, str] = PACKAGES,
        *,
        substitutes: bool = False,
    ) -> None:
        """`pins` is `prebuilt.toml`; `packages` are the programs that `build` can build. Other names are ignored.

        With `substitutes`, an older version that can be downloaded is better than compiling the right one.
        """
        self._folder = folder
        self._build = build
        self._packages = packages
        archives = pinned_archives(pins, this_platform())
        self._archives = {name: [archive for archive in archives if name in archive.programs] for name in packages}
        self._substitutes = pinned_substitutes(pins, this_platform()) if substitutes else []

    def download(self, names: Sequence[str], prebuilt: str) -> bool:
        """Download what is missing or out of date, where that is possible. Returns whether anything was missing.

        `prebuilt` is the address of a mirror, empty for the publishers, or `off` for no downloads.
        """
        missing = self._missing(names)
        tried: set[Archive] = set()
        while prebuilt != "off" and (wanted := self._next_sources(names, tried)):
            download(sorted(wanted, key=lambda a: a.url), self._folder / ".downloads", prebuilt, self._take_download)
            tried |= wanted
        if prebuilt != "off":
            self._download_substitutes(names, prebuilt)
        return bool(missing)

    def _download_substitutes(self, names: Sequence[str], prebuilt: str) -> None:
        # A substitute replaces nothing: a cluster cannot be downgraded, and its programs have to be of one version.
        missing = set(self._missing(names))
        wanted = [
            archive
            for archive in self._substitutes
            if missing.intersection(archive.programs)
            and all(_made_from(self._folder, name) in {None, archive.checksum} for name in archive.programs)
        ]
        if not wanted:
            return
        download(wanted, self._folder / ".downloads", prebuilt, self._take_download)
        if taken := [archive.substitute for archive in wanted if not self._missing(archive.programs)]:
            print(f"Using conda-forge's {', '.join(taken)} instead of compiling the latest versions.", flush=True)

    def _next_sources(self, names: Sequence[str], tried: set[Archive]) -> set[Archive]:
        """For each program that is still missing, the first of its archives that was not tried."""
        untried = ([a for a in self._archives[name] if a not in tried] for name in self._missing(names))
        return {archives[0] for archives in untried if archives}

    def build(self, names: Sequence[str]) -> None:
        """Build what is still missing or out of date."""
        missing = self._missing(names)
        if not missing:
            return
        if "helm" in missing and "helm-engine" not in names:
            # Once Helm is compiled, the engine builds in seconds, and it makes the demo faster.
            missing += self._missing(["helm-engine"])
        unfinished = self._folder / ".unfinished"
        try:
            self._build.build([self._packages[name] for name in missing], unfinished)
        finally:
            # Also when it was interrupted: what is finished need not be built again.
            for name in missing:
                if program := self._build.finished(self._packages[name], unfinished):
                    _install(self._folder, name, program, self._build.recipe(self._packages[name]))
            shutil.rmtree(unfinished, ignore_errors=True)

    def missing_packages(self, names: Sequence[str]) -> list[str]:
        """The Go packages of the programs that are missing or out of date."""
        return [self._packages[name] for name in self._missing(names)]

    def _missing(self, names: Sequence[str]) -> list[str]:
        return [name for name in names if name in self._packages and not self._is_current(name)]

    def _is_current(self, name: str) -> bool:
        made_from = _made_from(self._folder, name)
        if made_from is None:
            return False
        checksums = (archive.checksum for archive in (*self._archives[name], *self._substitutes))
        return made_from in {self._build.recipe(self._packages[name]), *checksums}

    def _take_download(self, archive: Archive, name: str, program: Path) -> None:
        _install(self._folder, name, program, archive.checksum)


def download_kubernetes(version: str, folder: Path, pins: Path, prebuilt: str) -> bool:
    """Download the control plane of an older Kubernetes into `folder`. Returns whether anything was missing.

    `prebuilt` is as for `Programs.download`. Raises `ProvisionError`, because these programs are never built.
    """
    instead = "or set LOCKFLIGHT_TOOLS to a folder with programs of your own (docs/devcluster.md)"
    archives = pinned_archives(pins, this_platform(), version)
    if not archives:
        msg = f"Kubernetes {version} has no pinned download for {this_platform()}: leave out --kubernetes, {instead}"
        raise ProvisionError(msg)

    def missing() -> list[Archive]:
        return [a for a in archives if any(_made_from(folder, name) != a.checksum for name in a.programs)]

    wanted = missing()
    if wanted and prebuilt != "off":
        download(
            wanted, folder / ".downloads", prebuilt, lambda a, name, file: _install(folder, name, file, a.checksum)
        )
    if failed := missing():
        msg = f"{failed[0].url} was not downloaded: set LOCKFLIGHT_PREBUILT to a mirror that has it, {instead}"
        raise ProvisionError(msg)
    return bool(wanted)


def download_program(name: str, folder: Path, pins: Path, prebuilt: str) -> bool:
    """Download a program into `folder`, unless it is there. Returns whether the pinned program is there afterwards.

    `prebuilt` is as for `Programs.download`.
    """
    archives = [archive for archive in pinned_archives(pins, this_platform()) if name in archive.programs]

    def is_there() -> bool:
        return _made_from(folder, name) in {archive.checksum for archive in archives}

    for archive in archives:
        if prebuilt != "off" and not is_there():
            download(
                [archive], folder / ".downloads", prebuilt, lambda a, n, file: _install(folder, n, file, a.checksum)
            )
    return is_there()


def forget_download(name: str, folder: Path) -> None:
    """Note that a program in `folder` is no longer the downloaded one, because it is about to be built."""
    (folder / ".stamps" / name).unlink(missing_ok=True)


def _made_from(folder: Path, name: str) -> str | None:
    """The checksum or recipe that a program was made from; None if it is missing."""
    stamp = folder / ".stamps" / name
    return stamp.read_text() if stamp.is_file() and (folder / name).is_file() else None


def _install(folder: Path, name: str, program: Path, made_from: str) -> None:
    (folder / ".stamps").mkdir(exist_ok=True)
    # Renamed into place: whoever runs the old program keeps it, and half a program is never found.
    program.replace(folder / name)
    write_text(folder / ".stamps" / name, made_from)
