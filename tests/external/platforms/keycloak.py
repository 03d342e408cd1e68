"""A real Keycloak on loopback. Needs Java 17 or later, and Maven for the first download."""

import hashlib
import json
import os
import shutil
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from lockflight.adapters.pki import Authority
from lockflight.devcluster.state import LOOPBACK, free_port, project_root
from tests.waiting import eventually

VERSION = "26.4.7"
SHA256 = "aca60ab72ae4d67adc6b8fe7fca5e08d16a6bb5e4a4f2ebb54050e3f5503fd2b"
_ARCHIVE = project_root() / ".tools" / f"keycloak-quarkus-dist-{VERSION}.tar.gz"
PASSWORD = "only-for-this-test"


class Keycloak:
    """The administration of a running server."""

    def __init__(self, url: str, ca: Path) -> None:
        self.url = url
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca))
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)

    def admin(self, method: str, path: str, body: object = None) -> Any:
        """Call the admin API below /admin/realms."""
        headers = {"Authorization": f"Bearer {self._token()}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/admin/realms{path}", data, headers, method=method)  # noqa: S310
        with self._opener.open(request, timeout=120) as answer:
            return json.loads(answer.read() or "null")

    def is_ready(self) -> bool:
        try:
            return bool(self._token())
        except OSError:
            return False

    def _token(self) -> str:
        form = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD}
        url = f"{self.url}/realms/master/protocol/openid-connect/token"
        with self._opener.open(url, urlencode(form).encode(), timeout=120) as answer:
            return str(json.load(answer)["access_token"])


@contextmanager
def running(folder: Path, pki: Path) -> Iterator[Keycloak]:
    """A new server in ``folder``, with a certificate from the authority in ``pki``."""
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-z", "-f", _archive(), "-C", folder], check=True)
    pair, port, log = Authority(pki, "ca").server("keycloak", (LOOPBACK,)), free_port(), folder / "keycloak.log"
    command = [
        str(folder / f"keycloak-{VERSION}" / "bin" / "kc.sh"),
        "start-dev",
        f"--http-host={LOOPBACK}",
        f"--http-port={free_port()}",
        f"--https-port={port}",
        f"--https-certificate-file={pair.cert}",
        f"--https-certificate-key-file={pair.key}",
    ]
    env = {
        **os.environ,
        "KC_BOOTSTRAP_ADMIN_USERNAME": "admin",
        "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD,
        "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",
    }
    with log.open("wb") as output, subprocess.Popen(command, env=env, stdout=output, stderr=output) as process:
        try:
            keycloak = Keycloak(f"https://{LOOPBACK}:{port}", pki / "ca.crt")
            eventually(lambda: process.poll() is not None or keycloak.is_ready(), "Keycloak to start", 600)
            assert process.poll() is None, log.read_text()
            yield keycloak
        finally:
            process.terminate()


def _download() -> None:
    if not _ARCHIVE.exists():
        assert shutil.which("mvn"), "Keycloak is downloaded with Maven: install it"
        artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
        command = ["mvn", "-q", "dependency:copy", artifact, f"-DoutputDirectory={_ARCHIVE.parent}"]
        subprocess.run(command, cwd=_ARCHIVE.parent, check=True)


def _archive() -> Path:
    path = _ARCHIVE
    assert shutil.which("java"), "Keycloak needs Java 17 or later: install it"
    assert path.exists(), "tests cannot download Keycloak: run make test-platforms"
    with path.open("rb") as file:
        assert hashlib.file_digest(file, "sha256").hexdigest() == SHA256, f"{path} has another checksum: delete it"
    return path


if __name__ == "__main__":
    _download()
