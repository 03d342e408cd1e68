"""`diff -f` with the real Helm, and a classic repository that needs a login."""

import base64
import os
import subprocess
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
import yaml
from click.testing import Result

from tests.unit.charts.helm import HELM
from tests.unit.cli.fakes import DIGEST, FakeApi, data, environment, run

_TEMPLATE = f"""\
apiVersion: v1
kind: Pod
metadata: {{name: web, namespace: "{{{{ .Release.Namespace }}}}"}}
spec: {{containers: [{{name: web, image: "registry.example/web@{DIGEST}"}}]}}
---
apiVersion: v1
kind: Secret
metadata: {{name: web}}
stringData: {{password: {{{{ required "a password is required" .Values.password }}}}}}
"""
_SCHEMA = '{"properties": {"size": {"type": "string", "pattern": "^(small|large)$"}}}'


class _Repository(SimpleHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.headers["Authorization"] == f"Basic {base64.b64encode(b'jo:sesame').decode()}":
            super().do_GET()
        else:
            self.send_error(401)

    def log_message(self, *_: object) -> None:
        pass


class _Cluster(FakeApi):
    def read(self, path: str, _accept: str = "") -> dict[str, Any]:
        return {"gitVersion": "v1.36.2"} if path == "/version" else {"items": []}


@pytest.fixture
def url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(HELM.parent), prepend=os.pathsep)
    for name in ("CONFIG", "CACHE", "DATA"):
        monkeypatch.setenv(f"HELM_{name}_HOME", str(tmp_path / name))
    for name in ("HELM_REPOSITORY_CONFIG", "HELM_REPOSITORY_CACHE", "LOCKFLIGHT_HELM_BINARY"):
        monkeypatch.delenv(name, raising=False)
    Path("web/templates").mkdir(parents=True)
    Path("web/Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}")
    Path("web/values.schema.json").write_text(_SCHEMA)
    Path("web/templates/web.yaml").write_text(_TEMPLATE)
    _publish("1.0.0")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_Repository, directory="served")) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def _helm(*arguments: str) -> None:
    subprocess.run(["helm", *arguments], check=True, capture_output=True, env=os.environ)


def _publish(version: str) -> None:
    _helm("package", "web", "--version", version, "--destination", "served")
    _helm("repo", "index", "served")


def _preview(url: str, *options: str, version: str = "1.0.0", secret: bool = False, **values: str) -> Result:
    sources = [{"kind": "Secret", "name": "passwords"}] if secret else []
    api = _Cluster(environment("integration", "Integration", valuesFrom=sources, target={"cluster": "east"}))
    chart = {"repository": url, "name": "web", "version": version}
    spec = {"application": "payments", "version": "1.0.0", "chart": chart, "values": values}
    release = {"apiVersion": "lockflight.dev/v1alpha1", "kind": "Release", "metadata": {"name": "new"}, "spec": spec}
    # As an editor on Windows saves it.
    Path("release.yaml").write_bytes(yaml.safe_dump(release).replace("\n", "\r\n").encode("utf-8-sig"))
    result = run(api, "diff", "-f", "release.yaml", *options)
    assert not api.writes
    return result


def test_it_uses_the_login_of_helm_and_a_fresh_index(url: str) -> None:
    refused = _preview(url, password="x")
    assert (refused.exit_code, f"helm repo add NAME {url} --username" in refused.stdout) == (5, True), refused.output

    _helm("repo", "add", "bank", url, "--username", "jo", "--password", "sesame")
    _publish("1.0.1")
    result = _preview(url, "-o", "json", version="1.0.1", password="x")

    assert result.exit_code == 0, result.output
    assert list(data(result)) == ["objects", "plans", "refused", "failed", "warnings", "notChecked"]
    assert data(result)["plans"][0]["changes"] == [
        {"object": f"{kind} web", "how": "Added"} for kind in ("Pod", "Secret")
    ]
    missing = _preview(url, version="1.0.2")
    assert (missing.exit_code, "1.0.2 does not exist" in missing.stdout) == (1, True), missing.output


def test_the_chart_refuses_a_value_or_needs_one_from_a_secret(url: str) -> None:
    _helm("repo", "add", "bank", url, "--username", "jo", "--password", "sesame")
    text, comment = (_preview(url, *options, password="x", size="confidential") for options in ((), ("--markdown",)))
    assert (text.exit_code, comment.exit_code) == (1, 1)
    assert "'confidential' does not match" in text.stdout
    assert "/size" in comment.stdout
    assert "confidential" not in comment.stdout

    lacking = _preview(url, secret=True)
    assert (lacking.exit_code, "--example-values" in lacking.stdout) == (5, True), lacking.output
    Path("examples.yaml").write_text("password: made-up")
    assert _preview(url, "--example-values=examples.yaml", secret=True).exit_code == 0


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        ("", "name either a change"),
        ("chg-1 -f delivery", "name either a change"),
        ("chg-1 --markdown", "are only for -f"),
        ("-f delivery --markdown -o json", "without -o"),
        ("-f nowhere.yaml", "nowhere.yaml cannot be read"),
        ("-f .", "has no YAML or JSON file"),
    ],
)
def test_a_wrong_command_ends_with_2(
    arguments: str, says: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    result = run(_Cluster(), "diff", *arguments.split())
    assert (result.exit_code, says in result.stderr) == (2, True), result.output
