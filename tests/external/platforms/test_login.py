"""The login to the pages with a real Keycloak, a real API server that trusts it, and a real browser."""

import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from playwright.sync_api import Browser, Page

from lockflight.adapters.pki import Authority
from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.operator import start
from lockflight.devcluster.state import LOOPBACK, Layout, free_port
from tests.background import Background
from tests.browser import browser
from tests.e2e.identity import ingress
from tests.e2e.operators import AUTHENTICATION, start_cluster
from tests.e2e.stack import Stack
from tests.e2e.test_web import HOST, get
from tests.external.platforms.keycloak import PASSWORD, Keycloak, running
from tests.waiting import MAX_WAIT, eventually

SECRET = "with+signs/that=need%encoding"
GROUPS_CLAIM = {
    "name": "groups",
    "protocol": "openid-connect",
    "protocolMapper": "oidc-group-membership-mapper",
    "config": {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"},
}
REALM = {
    "realm": "bank",
    "enabled": True,
    # The pages renew a token a minute before its end, so each page renews these. Each refresh token works once.
    "accessTokenLifespan": 60,
    "revokeRefreshToken": True,
    "groups": [{"name": "cab"}, {"name": "on-call"}],
    "clients": [
        {
            "clientId": "web",
            "secret": SECRET,
            "redirectUris": [f"https://{HOST}/callback"],
            "attributes": {"pkce.code.challenge.method": "S256"},
            "protocolMappers": [GROUPS_CLAIM],
        }
    ],
}


@dataclass
class Company:
    cluster: ClusterLike
    keycloak: Keycloak
    chromium: Browser

    def log_in(self, name: str) -> tuple[Page, str]:
        """The pages of a new member of the CAB, and the user's path in the admin API."""
        user = {"username": name, "email": f"{name}@bank.example", "firstName": name, "lastName": "Test"}
        password = [{"type": "password", "value": PASSWORD}]
        self.keycloak.admin(
            "POST", "/bank/users", {**user, "enabled": True, "groups": ["cab"], "credentials": password}
        )
        page = self.chromium.new_context(ignore_https_errors=True).new_page()
        page.set_default_timeout(MAX_WAIT * 1000)
        page.goto(f"https://{HOST}/me")
        page.get_by_role("link", name="Log in").click()
        page.locator("#username").fill(name)
        page.locator("#password").fill(PASSWORD)
        page.locator("#kc-login").click()
        page.get_by_role("heading", name=name, exact=True).wait_for()
        return page, f"/bank/users/{self.keycloak.admin('GET', f'/bank/users?username={name}')[0]['id']}"


def trust(cluster: ClusterLike, layout: Layout, issuer: str) -> None:
    """Configure the API server as docs/web-in-cluster.md says, and wait until it has read that."""

    def reloads() -> list[str]:
        lines = cluster.kubectl("get", "--raw", "/metrics").splitlines()
        return [line for line in lines if line.startswith("apiserver_authentication_config_controller_last_config")]

    before = reloads()
    provider = {"url": issuer, "audiences": ["web"], "certificateAuthority": (layout.pki / "ca.crt").read_text()}
    claims = {"username": {"claim": "preferred_username", "prefix": ""}, "groups": {"claim": "groups", "prefix": ""}}
    new = layout.authentication.with_suffix(".new")
    new.write_text(yaml.safe_dump({**AUTHENTICATION, "jwt": [{"issuer": provider, "claimMappings": claims}]}))
    new.replace(layout.authentication)
    eventually(lambda: reloads() != before, "the API server to trust Keycloak")


@pytest.fixture(scope="module")
def company(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Company]:
    """The pages as the chart installs them, with its default scopes."""
    folder = tmp_path_factory.mktemp("login")
    with start_cluster(folder) as operator, Background() as background:
        cluster = operator.cluster
        layout = Layout(cluster.kubeconfig("admin").parent.parent)
        with running(folder, layout.pki) as keycloak:
            keycloak.admin("POST", "", REALM)
            trust(cluster, layout, f"{keycloak.url}/realms/bank")
            (folder / "secret").write_text(f"{SECRET}\n")
            settings = {
                "LOCKFLIGHT_WEB_OIDC_ISSUER": f"{keycloak.url}/realms/bank",
                "LOCKFLIGHT_WEB_OIDC_CLIENT_SECRET_FILE": str(folder / "secret"),
                "LOCKFLIGHT_CA_BUNDLE": str(cluster.ca),
            }
            pages = start(cluster, folder / "web", deployment="lockflight-web", port=free_port(), extra_env=settings)
            try:
                eventually(lambda: get(pages, "/healthz")[0] == 200, "the pages to be served")
                pair, tls = (
                    Authority(layout.pki, "ca").server("ingress", (HOST,)),
                    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER),
                )
                tls.load_cert_chain(pair.cert, pair.key)
                port = background.open(ingress(tls, pages.port))
                with browser(f"--host-resolver-rules=MAP {HOST}:443 {LOOPBACK}:{port}") as chromium:
                    yield Company(cluster, keycloak, chromium)
            finally:
                pages.stop()
            assert SECRET not in pages.tail(1000)


def test_a_decision_has_the_name_from_keycloak(company: Company, tmp_path: Path) -> None:
    stack = Stack(company.cluster, "payments", tmp_path)
    control = {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
    stack.install(
        [{"name": "production", "tier": "Production", "spec": {"promotesFrom": [], "changeControl": control}}]
    )
    change = stack.change("chg-1", stack.release("1.0.0"))
    eventually(lambda: stack.status("lfchg", change).get("phase") == "Authorize", "the change to wait for the CAB")
    page, _ = company.log_in("ingrid")
    page.goto(f"https://{HOST}/changes/payments/{change}")
    page.get_by_role("button", name="Approve", exact=True).click()
    (approval,) = eventually(lambda: stack.status("lfchg", change).get("approvals"), "the approval")
    assert (approval["by"], approval["role"]) == ("ingrid", "cab")


def test_a_renewed_login_has_todays_groups_and_ends_when_the_user_is_disabled(company: Company) -> None:
    page, user = company.log_in("jonas")
    assert "on-call" not in page.content()
    (group,) = company.keycloak.admin("GET", "/bank/groups?search=on-call")
    company.keycloak.admin("PUT", f"{user}/groups/{group['id']}")
    page.reload()
    assert "on-call" in page.content()
    company.keycloak.admin("PUT", user, {"enabled": False})
    page.reload()
    assert "Your login has ended" in page.content()


def test_logging_out_also_logs_out_of_keycloak(company: Company) -> None:
    page, _ = company.log_in("karin")
    page.get_by_role("link", name="Log out").click()
    # Without id_token_hint, Keycloak would ask first.
    page.get_by_role("heading", name="You are logged out").wait_for()
    assert page.url.startswith(company.keycloak.url)
    page.goto(f"https://{HOST}/me")
    page.get_by_role("link", name="Log in").click()
    page.locator("#password").wait_for()
