"""A release reaches production in the browser, with each person acting under their own name.

The pages run as the chart installs them, with a login at an identity provider that the API server trusts, too.
"""

import html
import http.client
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
import yaml
from playwright.sync_api import Browser, Page

from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.operator import OperatorProcess, start
from lockflight.devcluster.state import LOOPBACK, free_port
from tests.apiserver import ApiServer, RequestRefusedError
from tests.background import Background
from tests.browser import browser
from tests.documents import ROOT, group_ids
from tests.e2e.identity import IdentityProvider, ingress
from tests.e2e.stack import API, Stack
from tests.waiting import MAX_WAIT, eventually

pytestmark = pytest.mark.embedded

HOST = "lockflight.example"
BEHIND_PROXY = "proxy.example"
FORM = "application/x-www-form-urlencoded"
ACCOUNT = "system:serviceaccount:lockflight-system:lockflight-web"
CHAIN = [
    {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": [], "url": "https://{application}.uat.example"}},
    {
        "name": "production",
        "tier": "Production",
        "spec": {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}},
    },
]
GROUPS = {"alice": "cab", "bob": "cab", "carol": "business", "vera": "auditors"}

LogIn = Callable[..., Page]


@pytest.fixture(scope="module")
def background() -> Iterator[Background]:
    """The folder for the identity provider and the ingress."""
    with Background() as found:
        yield found


@pytest.fixture(scope="module")
def identity(cluster: ClusterLike, background: Background) -> IdentityProvider:
    """An identity provider that the API server trusts."""
    provider = IdentityProvider(cluster.kubeconfig("admin").parent.parent)
    background.open(provider.serving())
    provider.trusted()
    provider.person = "alice"
    eventually(lambda: _user(cluster, provider.token()) == "alice", "the API server to accept tokens of the provider")
    return provider


def _user(cluster: ClusterLike, token: str) -> str | None:
    """The user of a token according to the API server."""
    command = ["kubectl", f"--server={cluster.server}", f"--certificate-authority={cluster.ca}", f"--token={token}",
               "auth", "whoami", "-o", "json"]  # fmt: skip
    done = subprocess.run(command, env={**cluster.env, "KUBECONFIG": os.devnull}, capture_output=True, check=False)
    return json.loads(done.stdout)["status"]["userInfo"]["username"] if done.returncode == 0 else None


@contextmanager
def served(cluster: ClusterLike, identity: IdentityProvider, folder: Path, **more: str) -> Iterator[OperatorProcess]:
    """The web server with the account, arguments, and settings from the chart."""
    settings = {"LOCKFLIGHT_WEB_OIDC_ISSUER": identity.url, "SSL_CERT_FILE": str(cluster.ca), **more}
    host = more.get("LOCKFLIGHT_WEB_ADDRESS", f"https://{HOST}").removeprefix("https://")
    process = start(cluster, folder, deployment="lockflight-web", port=free_port(), extra_env=settings)
    try:
        eventually(lambda: get(process, "/healthz", Host=host)[0] == 200 or not process.alive, "the pages to be served")
        assert process.alive, process.tail()
        yield process
    finally:
        code = process.stop()
    assert code == 0, process.tail()


def get(process: OperatorProcess, path: str, form: Mapping[str, str] | None = None, **headers: str) -> tuple[int, str]:
    """Status and text of a page, requested like by a proxy. With ``form``, sends that form of ours first."""
    connection = http.client.HTTPConnection(LOOPBACK, process.port, timeout=MAX_WAIT)
    sent = {"Host": HOST} | headers
    if form is not None:
        sent |= {"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "navigate", "Content-Type": FORM}
    try:
        connection.request("GET" if form is None else "POST", path, urlencode(form or {}), headers=sent)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except OSError:
        return 0, ""
    finally:
        connection.close()


@pytest.fixture(scope="module")
def proxy_port() -> int:
    """Where the browser finds the proxy."""
    return free_port()


@pytest.fixture(scope="module")
def chromium(
    cluster: ClusterLike,
    identity: IdentityProvider,
    background: Background,
    proxy_port: int,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Browser]:
    """A browser that resolves the host names of the pages."""
    with served(cluster, identity, tmp_path_factory.mktemp("web")) as pages:
        port = background.open(ingress(identity.tls, pages.port))
        hosts = f"MAP {HOST}:443 {LOOPBACK}:{port}, MAP {BEHIND_PROXY}:443 {LOOPBACK}:{proxy_port}"
        with browser(f"--host-resolver-rules={hosts}") as found:
            yield found


@pytest.fixture
def log_in(chromium: Browser, identity: IdentityProvider) -> LogIn:
    """Opens the pages in the cluster as a user, through the login."""

    def as_(person: str, *more_groups: str) -> Page:
        identity.person, identity.groups = person, (*more_groups, GROUPS[person])
        page = chromium.new_context(ignore_https_errors=True).new_page()
        page.set_default_timeout(MAX_WAIT * 1000)
        page.goto(f"https://{HOST}/")
        page.get_by_role("link", name="Log in").click()
        page.get_by_role("heading", name="Board").wait_for()
        return page

    return as_


def test_a_release_reaches_production_through_the_web_pages(stack: Stack, log_in: LogIn) -> None:
    stack.install(CHAIN)
    release = stack.release("1.0.0", scope=[{"id": "PAY-1", "title": "Refund limits"}])
    uat = stack.promote(release, "uat")
    stack.wait_for_phase(uat, "AwaitingSignOff")

    carol = log_in("carol")
    carol.get_by_role("link", name=f"Sign off {release} in uat").click()
    carol.get_by_text("Refund limits").wait_for()
    carol.get_by_label("Anything to add?").fill("Works at the counter")
    carol.get_by_role("button", name="Yes").click()
    carol.get_by_text("Yes, it does what I need: Works at the counter").wait_for()
    stack.wait_for_phase(uat, "Succeeded")

    change = stack.change(f"{stack.name}-chg", release)
    production = stack.promote(release, "production")
    for person in ("alice", "bob"):
        page = log_in(person)
        page.get_by_role("link", name=f"Approve {change}: {release} to production").click()
        page.get_by_label("Comment").fill("Looked at the plan")
        page.get_by_role("button", name="Approve").click()
        page.get_by_text(f"cab: Approved by {person}: Looked at the plan").wait_for()
    stack.wait_for_phase(production, "Succeeded")

    signed = stack.status("lfpromo", uat)["signOffs"]
    approved = stack.status("lfchg", change)["approvals"]
    assert [(entry["by"], entry["role"]) for entry in (*signed, *approved)] == [
        ("carol", "business"),
        ("alice", "cab"),
        ("bob", "cab"),
    ]

    vera = log_in("vera")
    vera.get_by_role("link", name="Audit").click()
    vera.get_by_role("link", name=change, exact=True).first.click()
    vera.get_by_role("heading", name="Approved by alice (cab), bob (cab)").wait_for()


def test_a_developer_follows_a_release_in_lockflight_ui(cluster: ClusterLike, stack: Stack, chromium: Browser) -> None:
    """People with permissions in only one stack see the freezes for all stacks."""
    days = {"start": "2040-01-02T00:00:00", "end": "2040-01-04T00:00:00", "timeZone": "UTC"}
    spec = {"reason": "Data center moves", **days}
    freeze = {"apiVersion": API, "kind": "FreezeWindow", "metadata": {"name": stack.name}, "spec": spec}
    cluster.kubectl("create", "-n", "lockflight-system", "-f", "-", stdin=json.dumps(freeze))
    stack.install(CHAIN)
    release = stack.release("1.0.0")
    change = stack.change(f"{stack.name}-chg", release)
    command = [sys.executable, "-m", "lockflight.cli.main", "-n", stack.name, "ui", "--no-browser"]
    started = subprocess.Popen(command, env=cluster.env_for("jo"), stdout=subprocess.PIPE, text=True)
    with started as process, ExitStack() as cleanup:
        cleanup.callback(process.terminate)
        assert process.stdout is not None
        found = re.search(r"http://\S+", process.stdout.readline())
        assert found, "lockflight ui printed no address"
        jo = chromium.new_page()
        jo.set_default_timeout(MAX_WAIT * 1000)
        jo.goto(found[0])
        base = jo.url.rstrip("/")
        stack.promote(release, "uat")
        jo.get_by_role("link", name="Needs business sign-off").wait_for()
        jo.get_by_role("link", name=f"{stack.name} in uat").click()
        jo.get_by_role("region", name="uat").get_by_text("Deployed").first.wait_for()
        jo.get_by_role("row", name=re.compile(r"production Not promoted yet Earliest .*CAB")).wait_for()
        jo.goto(f"{base}/changes/{stack.name}/{change}")
        jo.get_by_text("You cannot decide: you are the creator of the change.").wait_for()
        jo.goto(f"{base}/calendar?month=2040-01")
        jo.get_by_text("Data center moves").first.wait_for()


@contextmanager
def login_proxy(identity: IdentityProvider, port: int, upstream: int) -> Iterator[None]:
    """A proxy that logs people in, in a process of its own."""
    files = (identity.pair.cert, identity.pair.key, identity.layout.pki / "ca.crt")
    command = [sys.executable, "-m", "tests.e2e.login_proxy", str(port), str(upstream), identity.url, *map(str, files)]
    with subprocess.Popen(command, cwd=ROOT) as process:
        try:
            eventually(lambda: is_open(port) or process.poll() is not None, "the proxy to listen")
            yield
        finally:
            process.terminate()


def is_open(port: int) -> bool:
    """Whether somebody listens."""
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0


def requests_about(cluster: ClusterLike, *words: str) -> list[dict[str, Any]]:
    """The events in the API server's audit log whose lines contain all of these words."""
    assert cluster.audit_log is not None
    with cluster.audit_log.open() as log:
        return [json.loads(line) for line in log if all(word in line for word in words) and line.endswith("\n")]


def test_behind_a_login_proxy_the_api_server_records_the_person_and_never_the_pages(
    cluster: ClusterLike, identity: IdentityProvider, stack: Stack, chromium: Browser, proxy_port: int, tmp_path: Path
) -> None:
    stack.install(CHAIN)
    change = stack.change(f"{stack.name}-chg", stack.release("1.0.0"))
    settings = {"LOCKFLIGHT_WEB_LOGIN": "Proxy", "LOCKFLIGHT_WEB_ADDRESS": f"https://{BEHIND_PROXY}"}
    identity.person, identity.groups = "alice", ("cab",)
    with served(cluster, identity, tmp_path, **settings) as pages, login_proxy(identity, proxy_port, pages.port):
        page = chromium.new_context(ignore_https_errors=True).new_page()
        page.set_default_timeout(MAX_WAIT * 1000)
        page.goto(f"https://{BEHIND_PROXY}/changes/{stack.name}/{change}")
        page.get_by_label("Comment").fill("Looked at the plan")
        page.get_by_role("button", name="Approve").click()
        page.get_by_text("cab: Approved by alice: Looked at the plan").wait_for()
        # Leaves no page that asks a server which has ended.
        page.context.close()

    (approval,) = stack.status("lfchg", change)["approvals"]
    assert (approval["by"], approval["groups"]) == ("alice", ["cab", "system:authenticated"])
    (written,) = [e for e in requests_about(cluster, change, "fieldManager=lockflight-web") if e["verb"] == "patch"]
    assert (written["user"]["username"], "impersonatedUser" in written) == ("alice", False)

    of_account = [e for e in requests_about(cluster, ACCOUNT) if e["user"]["username"] == ACCOUNT]
    assert {e["verb"] for e in of_account if e["responseStatus"]["code"] < 400} == {"list", "watch"}
    token = cluster.token("lockflight-system", "lockflight-web")
    account = ApiServer(cluster.service_account_kubeconfig("lockflight-system", "lockflight-web", token))
    with pytest.raises(RequestRefusedError, match="cannot patch resource"):
        account.append("lfchg", change, stack.name, "approvals", {"role": "cab", "decision": "Approved"})
    account.close()


def test_people_in_1000_groups_decide_in_the_browser_and_in_the_terminal(
    cluster: ClusterLike, identity: IdentityProvider, stack: Stack, log_in: LogIn, tmp_path: Path
) -> None:
    stack.install(CHAIN)
    change = stack.change(f"{stack.name}-chg", stack.release("1.0.0"))
    many = group_ids(1000)

    page = log_in("alice", *many)
    page.goto(f"https://{HOST}/changes/{stack.name}/{change}")
    page.get_by_role("button", name="Approve").click()
    page.get_by_text("cab: Approved by alice").wait_for()
    page.context.close()

    identity.person, identity.groups = "bob", (*many, "cab")
    with served(cluster, identity, tmp_path, LOCKFLIGHT_WEB_LOGIN="Proxy") as process:
        status, text = get(process, f"/changes/{stack.name}/{change}", Authorization=f"Bearer {identity.token()}")
    assert (status, "Approve" in text) == (200, True)
    kubeconfig = yaml.safe_load(cluster.kubeconfig("bob").read_text())
    kubeconfig["users"][0]["user"] = {"token": identity.token()}
    (tmp_path / "bob").write_text(yaml.safe_dump(kubeconfig))
    approved = stack.lockflight("approve", change, "--role", "cab", "-y", f"--kubeconfig={tmp_path}/bob", person="jo")
    assert "approved as cab by bob" in approved.stdout, approved.stderr

    # The operator counts them with the stored groups, of which only the last one has the role.
    eventually(lambda: stack.condition("lfchg", change, "Approved").get("status") == "True", "the approvals to count")
    assert [len(entry["groups"]) for entry in stack.status("lfchg", change)["approvals"]] == [1002, 1002]

    def recorded() -> list[int]:
        records = (r["spec"] for r in stack.objects("lfaudit", namespace="lockflight-system"))
        return [len(r["groups"]) for r in records if (r["subject"]["name"], r["action"]) == (change, "Approved")]

    eventually(lambda: recorded() == [1002, 1002], "both approvals to be in the audit trail")


def test_behind_a_proxy_people_are_who_their_token_says(
    cluster: ClusterLike, identity: IdentityProvider, tmp_path: Path
) -> None:
    with served(cluster, identity, tmp_path, LOCKFLIGHT_WEB_LOGIN="Proxy") as process:
        identity.person, identity.groups = "bob", ("cab",)
        status, page = get(process, "/me", Authorization=f"Bearer {identity.token()}")
        assert (status, "<h1>bob</h1>" in page) == (200, True)
        assert get(process, "/me", Authorization=f"Bearer {identity.token(lasts=-60)}")[0] == 401
        assert get(process, "/me")[0] == 401


def test_people_get_mails_with_a_click_and_with_the_command_that_the_page_shows(
    cluster: ClusterLike, identity: IdentityProvider, stack: Stack, tmp_path: Path
) -> None:
    stack.install(CHAIN)
    identity.person, identity.groups = "ann@bank.example", ("cab",)
    token, name = identity.token(), "mails-ann-bank-example-e55896e4"
    with served(cluster, identity, tmp_path, LOCKFLIGHT_WEB_LOGIN="Proxy") as process:
        _, page = get(process, f"/me?stack={stack.name}", Authorization=f"Bearer {token}")
        shown = re.search(r"kubectl -n [^<]*", page)
        assert shown, page
        kubeconfig = cluster.service_account_kubeconfig(stack.name, "ann", token)
        subprocess.run(
            ["sh", "-c", html.unescape(shown[0])], env={**cluster.env, "KUBECONFIG": str(kubeconfig)}, check=True
        )
        assert stack.get("lfntf", name)["spec"] == {
            "person": "ann@bank.example",
            "to": {"email": {"secretRef": {"name": "mail"}, "to": ["ann@bank.example"]}},
            "asks": ["cab"],
            "digest": {"at": "08:30", "timeZone": "UTC"},
        }
        for when in ("now", "never", "now"):
            form = {"stack": stack.name, "when": when}
            assert get(process, "/me/mails", form, Authorization=f"Bearer {token}") == (303, "")
            assert "digest" not in stack.get("lfntf", name).get("spec", {})
            assert bool(stack.get("lfntf", name)) is (when == "now")
