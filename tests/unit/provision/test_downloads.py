"""Programs come from a mirror when their checksum is the pinned one; everything else is built from source."""

import hashlib
import io
import re
import socket
import ssl
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from compression import zstd
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest.mock import Mock

import pytest
from provision import downloads
from provision.downloads import download, pinned_archives, this_platform
from provision.golang import required_modules
from provision.programs import download_program

from tests.company_network import OldAuthority, Server
from tests.documents import ROOT
from tests.unit.provision.conftest import Checkout

HELM, SCHEDULER = b"helm from the mirror", b"kube-scheduler from the mirror"


def tar_of(name: str, content: bytes) -> bytes:
    """A compressed tar archive with one file."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        member = tarfile.TarInfo(name)
        member.size = len(content)
        archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()


class Mirror(ThreadingHTTPServer):
    """Serves files by path on loopback. `claims` adds to the length that it announces; `silent` never answers."""

    daemon_threads = True

    def __init__(self) -> None:
        self.files = {"/v4/helm.tar.gz": tar_of("linux/helm", HELM), "/v1/kube-scheduler": SCHEDULER}
        self.content_type = "application/octet-stream"
        self.claims = 0
        self.silent = False
        self.mishaps: list[str | int] = []
        """What happens to the next requests: `silence`, `stall` after the first byte, or a status."""
        self.requests = 0
        self.ended = threading.Event()
        super().__init__(("127.0.0.1", 0), MirrorRequest)

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server_port}"


class MirrorRequest(BaseHTTPRequestHandler):
    server: Mirror

    def do_GET(self) -> None:
        self.server.requests += 1
        mishap = self.server.mishaps.pop(0) if self.server.mishaps else None
        if self.server.silent or mishap == "silence":
            self.server.ended.wait()
            return
        if isinstance(mishap, int):
            self.send_error(mishap)
            return
        content = self.server.files[self.path]
        self.send_response(200)
        self.send_header("Content-Type", self.server.content_type)
        self.send_header("Content-Length", str(len(content) + self.server.claims))
        self.end_headers()
        self.wfile.write(content[:1] if mishap == "stall" else content)
        if mishap == "stall":
            self.server.ended.wait()

    def log_message(self, *_: object) -> None:
        """Say nothing."""


@pytest.fixture
def mirror() -> Iterator[Mirror]:
    with Mirror() as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        yield server
        server.ended.set()
        server.shutdown()
        thread.join()


@pytest.fixture
def pinned(checkout: Checkout, mirror: Mirror) -> Checkout:
    """A checkout that pins what the mirror has."""
    pins = [
        ("helm", "v4/helm.tar.gz", "sha256", hashlib.sha256(mirror.files["/v4/helm.tar.gz"]).hexdigest()),
        ("kube-scheduler", "v1/kube-scheduler", "sha512", hashlib.sha512(SCHEDULER).hexdigest()),
    ]
    entries = [
        f'[{name}]\nurl = "https://publisher.invalid/{path}"\nprograms = ["{name}"]\n'
        f'{algorithm}.{this_platform()} = "{checksum}"\n'
        for name, path, algorithm, checksum in pins
    ]
    (checkout.root / "tools/prebuilt.toml").write_text("\n".join(entries))
    checkout.env["LOCKFLIGHT_PREBUILT"] = mirror.url
    return checkout


def built(checkout: Checkout) -> list[str]:
    """What go was asked to build."""
    return [package for line in checkout.log() if line.startswith("go build") for package in line.split()[2:]]


def test_programs_come_from_the_mirror_and_are_not_built(pinned: Checkout) -> None:
    done = pinned.prepare("--only", "helm,kube-scheduler")
    assert done.returncode == 0, done.stdout
    assert (pinned.bin / "helm").read_bytes() == HELM
    assert (pinned.bin / "kube-scheduler").read_bytes() == SCHEDULER
    assert (pinned.bin / "helm").stat().st_mode & 0o111
    assert not built(pinned)
    assert pinned.prepare("--only", "helm,kube-scheduler").stdout == ""


def test_programs_missing_on_the_mirror_are_built(pinned: Checkout) -> None:
    assert pinned.prepare("--only", "helm,registry").returncode == 0
    assert built(pinned) == ["github.com/olareg/olareg/cmd/olareg"]


def _pin_cosign(checkout: Checkout, mirror: Mirror, *files: tuple[str, bytes]) -> None:
    mirror.files |= {f"/{name}": content for name, content in files}
    entries = [
        f'[source-{number}]\nurl = "https://publisher.invalid/{name}"\nprograms = ["cosign"]\n'
        f'sha256.{this_platform()} = "{hashlib.sha256(content).hexdigest()}"\n'
        for number, (name, content) in enumerate(files)
    ]
    (checkout.root / "tools/prebuilt.toml").write_text("\n".join(entries))


def test_the_next_source_is_tried_before_a_program_is_built(pinned: Checkout, mirror: Mirror) -> None:
    _pin_cosign(pinned, mirror, ("first", b"one"), ("second", b"two"), ("third", b"three"))
    mirror.files["/first"] = b"replaced"
    assert pinned.prepare("--only", "cosign").returncode == 0
    assert ((pinned.bin / "cosign").read_bytes(), built(pinned)) == (b"two", [])
    assert pinned.prepare("--only", "cosign").stdout == ""


def test_a_program_is_taken_from_a_conda_package(pinned: Checkout, mirror: Mirror) -> None:
    content, package = io.BytesIO(), io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as archive:
        for name in ("share/bash-completion/completions/cosign", "bin/cosign"):
            member = tarfile.TarInfo(name)
            member.size = len(name)
            archive.addfile(member, io.BytesIO(name.encode()))
    with zipfile.ZipFile(package, "w") as zipped:
        zipped.writestr("pkg-cosign-1.tar.zst", zstd.compress(content.getvalue()))
    _pin_cosign(pinned, mirror, ("cosign-1.conda", package.getvalue()))
    assert pinned.prepare("--only", "cosign").returncode == 0
    assert (pinned.bin / "cosign").read_text() == "bin/cosign"


def test_an_older_kubernetes_is_downloaded_beside_the_usual_programs(pinned: Checkout, mirror: Mirror) -> None:
    mirror.files["/old/kube-scheduler"] = b"an old scheduler"
    checksum = hashlib.sha256(b"an old scheduler").hexdigest()
    pins = pinned.root / "tools/prebuilt.toml"
    older = '[older]\nkubernetes = "1.34"\nurl = "https://example.org/old/kube-scheduler"\n'
    older += f'programs = ["kube-scheduler"]\nsha256.{this_platform()} = "{checksum}"\n'
    pins.write_text(older + pins.read_text())
    off = pinned.prepare("--kubernetes", "1.34", LOCKFLIGHT_PREBUILT="off")
    assert (off.returncode, "set LOCKFLIGHT_PREBUILT" in off.stdout) == (1, True)
    assert pinned.prepare("--kubernetes", "1.34").returncode == 0
    assert (pinned.root / ".tools/kubernetes-1.34/kube-scheduler").read_text() == "an old scheduler"
    assert pinned.prepare("--kubernetes", "1.34").stdout == ""
    assert pinned.prepare("--only", "kube-scheduler").returncode == 0
    assert (pinned.bin / "kube-scheduler").read_text() != "an old scheduler"


@pytest.fixture
def with_substitute(pinned: Checkout, mirror: Mirror) -> Checkout:
    mirror.files["/old/kube-scheduler"] = b"an old scheduler"
    with (pinned.root / "tools/prebuilt.toml").open("a") as pins:
        pins.write('[older]\nsubstitute = "Kubernetes 1.34.3"\nurl = "https://example.org/old/kube-scheduler"\n')
        checksum = hashlib.sha256(b"an old scheduler").hexdigest()
        pins.write(f'programs = ["kube-scheduler"]\nsha256.{this_platform()} = "{checksum}"\n')
    return pinned


FOR_DEMO = ("--substitutes", "--only", "kube-scheduler")


def test_the_demo_uses_a_substitute_and_the_setup_replaces_it(with_substitute: Checkout, mirror: Mirror) -> None:
    checkout, mirror.mishaps = with_substitute, [403]
    assert "Kubernetes 1.34.3" in checkout.prepare(*FOR_DEMO).stdout
    assert ((checkout.bin / "kube-scheduler").read_text(), built(checkout)) == ("an old scheduler", [])
    assert checkout.prepare(*FOR_DEMO).stdout == ""

    mirror.mishaps = [403]
    checkout.prepare("--only", "kube-scheduler")
    assert (checkout.bin / "kube-scheduler").read_text() == "built from source"
    assert checkout.prepare(*FOR_DEMO).stdout == ""


def test_a_substitute_neither_precedes_nor_replaces_a_newer_version(with_substitute: Checkout, mirror: Mirror) -> None:
    checkout = with_substitute
    checkout.prepare(*FOR_DEMO)
    assert (checkout.bin / "kube-scheduler").read_bytes() == SCHEDULER

    (checkout.bin / ".stamps/kube-scheduler").write_text("outdated")
    mirror.mishaps = [403]
    checkout.prepare(*FOR_DEMO)
    assert (checkout.bin / "kube-scheduler").read_text() == "built from source"


def test_downloads_can_be_turned_off(pinned: Checkout) -> None:
    assert pinned.prepare("--only", "helm", LOCKFLIGHT_PREBUILT="off").returncode == 0
    assert (pinned.bin / "helm").read_text() == "built from source"


def test_a_wrong_checksum_is_a_warning_and_the_program_is_built(pinned: Checkout, mirror: Mirror) -> None:
    mirror.files["/v1/kube-scheduler"] = b"something else"
    done = pinned.prepare("--only", "helm,kube-scheduler")
    assert done.returncode == 0
    assert re.search(
        r"WARNING: \S+/v1/kube-scheduler has the wrong sha512 checksum: .* instead of .*discarded", done.stdout
    )
    assert (pinned.bin / "helm").read_bytes() == HELM
    assert (pinned.bin / "kube-scheduler").read_text() == "built from source"


def test_an_archive_that_breaks_off_is_a_warning_and_the_program_is_built(pinned: Checkout, mirror: Mirror) -> None:
    mirror.claims = 1000
    done = pinned.prepare("--only", "helm")
    assert done.returncode == 0
    assert re.search(r"WARNING: \S+/helm.tar.gz broke off after \d+ of \d+ bytes", done.stdout)
    assert (pinned.bin / "helm").read_text() == "built from source"


def test_the_web_page_of_a_proxy_is_a_warning_and_the_program_is_built(pinned: Checkout, mirror: Mirror) -> None:
    mirror.files["/v4/helm.tar.gz"] = b"<!doctype html><p>Please log in.</p>"
    mirror.content_type = "text/html; charset=utf-8"
    done = pinned.prepare("--only", "helm")
    assert done.returncode == 0
    assert "answers with a web page, as the login page of a proxy does" in done.stdout
    assert (pinned.bin / "helm").read_text() == "built from source"


def test_an_unresponsive_server_is_given_up_after_seconds(
    pinned: Checkout, mirror: Mirror, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(downloads, "ANSWER_WITHIN", 0.1)
    mirror.silent = True
    archives = pinned_archives(pinned.root / "tools/prebuilt.toml", this_platform())
    download(archives, pinned.root / "downloads", mirror.url, lambda *_: pytest.fail("nothing was downloaded"))
    assert f"no answer from {mirror.url.removeprefix('http://')}" in capsys.readouterr().out


def _download_scheduler(checkout: Checkout, mirror: str) -> bool:
    return download_program("kube-scheduler", checkout.bin, checkout.root / "tools/prebuilt.toml", mirror)


@pytest.mark.parametrize("mishap", ["silence", "stall", 504])
def test_a_download_that_times_out_is_tried_again(
    pinned: Checkout, mirror: Mirror, monkeypatch: pytest.MonkeyPatch, mishap: str | int
) -> None:
    monkeypatch.setattr(downloads, "ANSWER_WITHIN", 1.0)
    mirror.mishaps = [mishap]
    assert _download_scheduler(pinned, mirror.url)
    assert (pinned.bin / "kube-scheduler").read_bytes() == SCHEDULER


@pytest.mark.parametrize(("status", "requests"), [(504, 3), (404, 1)])
def test_only_timeouts_are_tried_again_and_not_forever(
    pinned: Checkout, mirror: Mirror, status: int, requests: int
) -> None:
    mirror.mishaps = [status] * 5
    assert not _download_scheduler(pinned, mirror.url)
    assert mirror.requests == requests


@pytest.mark.parametrize(
    ("error", "attempts"),
    [(socket.gaierror(socket.EAI_AGAIN, "no name server"), 1), (ConnectionRefusedError(), 1), (TimeoutError(), 2)],
)
def test_a_machine_without_a_network_tries_only_once(
    pinned: Checkout, mirror: Mirror, monkeypatch: pytest.MonkeyPatch, error: OSError, attempts: int
) -> None:
    connect = Mock(side_effect=error)
    monkeypatch.setattr(socket, "create_connection", connect)
    assert not _download_scheduler(pinned, mirror.url)
    assert connect.call_count == attempts


@pytest.mark.parametrize("is_trusted", [True, False])
def test_a_company_ca_without_key_identifiers_works_and_an_unknown_one_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], is_trusted: bool
) -> None:
    company, other = OldAuthority(tmp_path, "company"), OldAuthority(tmp_path, "other")
    as_in_python_3_13 = ssl.create_default_context(cafile=(company if is_trusted else other).file)
    as_in_python_3_13.verify_flags |= ssl.VERIFY_X509_STRICT
    monkeypatch.setattr(ssl, "create_default_context", lambda: as_in_python_3_13)
    with Server(company.server()).running() as server:
        server.response, take = (200, HELM, "application/octet-stream"), Mock()
        archive = downloads.Archive(f"{server.direct_url}/helm", ("helm",), "sha256", hashlib.sha256(HELM).hexdigest())
        download([archive], tmp_path / "downloads", "", take)
    said = "".join(capsys.readouterr())
    assert (take.called, "its certificate is refused" in said, "no answer" in said) == (
        is_trusted,
        not is_trusted,
        False,
    )


def test_a_single_program_is_downloaded_once_and_not_if_downloads_are_off(pinned: Checkout, mirror: Mirror) -> None:
    assert not _download_scheduler(pinned, "off")
    assert _download_scheduler(pinned, mirror.url)
    assert _download_scheduler(pinned, mirror.url)
    assert mirror.requests == 1


def test_prebuilt_programs_have_the_versions_of_go_mod() -> None:
    modules = required_modules(ROOT / "tools/go.mod")
    kubernetes = modules["k8s.io/kubernetes"].rpartition(".")[0]
    wanted = {"helm": modules["helm.sh/helm/v4"].rpartition(".")[0], "kwok": modules["sigs.k8s.io/kwok"]}
    cosign = required_modules(ROOT / "tools/cosign/go.mod")["github.com/sigstore/cosign/v3"]
    wanted["cosign"] = cosign.removeprefix("v").rpartition(".")[0]
    # Any release of the major version that would be built.
    argocd = required_modules(ROOT / "tools/gitops/argocd/go.mod")["github.com/argoproj/argo-cd/v3"]
    wanted["argocd"] = f"-{argocd.removeprefix('v').partition('.')[0]}."
    for platform in ("linux-amd64", "linux-arm64", "darwin-amd64", "darwin-arm64"):
        archives = pinned_archives(ROOT / "tools/prebuilt.toml", platform)
        assert {"cosign", "etcd", "helm", "kube-apiserver", "kubectl", "kwok"} <= {
            p for a in archives for p in a.programs
        }
        for archive in archives:
            # The patch level may differ. Not all programs of Kubernetes and cosign are published for each, and what
            # deploys is the Helm engine, which is always built from go.mod.
            assert f"{wanted.get(archive.programs[0], kubernetes)}" in archive.url
            assert len(archive.checksum) == {"sha256": 64, "sha512": 128}[archive.algorithm]


def test_on_a_platform_that_nobody_publishes_for_everything_is_built() -> None:
    assert pinned_archives(ROOT / "tools/prebuilt.toml", "freebsd-riscv64") == []
