"""The token of a connection to another cluster is renewed, and people hear in time if it is not."""

import base64
import json
from datetime import UTC, datetime, timedelta
from unittest.mock import AsyncMock, Mock

import pytest

from lockflight.adapters.cluster_tokens import ClusterTokens
from lockflight.policy.targets.clusters.tokens import expires_soon, origin_of, read_token, stored_form, token_in_force
from lockflight.ports.errors import RefusedError
from lockflight.workflow.audit.figures import Figures
from tests.kubeconfigs import kubeconfig, text
from tests.unit.cli.fakes import FakeApi, run
from tests.unit.cli.test_clusters import cluster
from tests.workflow.targets.test_clusters import SECRET, condition, connect
from tests.workflow.world import ROOT, FakeWorld

NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


def token(issued: datetime, hours: float = 24, **claims) -> str:
    claims = {
        "sub": f"system:serviceaccount:{ROOT}:lockflight",
        "iat": int(issued.timestamp()),
        "exp": int(issued.timestamp() + hours * 3600),
        **claims,
    }
    return f"e30.{base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip('=')}.c2ln"


class Issuer:
    """The Tokens port of a cluster that accepts only its latest token."""

    def __init__(self, world: FakeWorld) -> None:
        self.world, self.entry, self.refusal, self.requests = world, "", "", 0

    async def stored(self, _cluster):
        return self.entry

    async def renew(self, name, _token, origin):
        self.requests += 1
        if self.refusal:
            raise RefusedError(self.refusal)
        renewed = self.world.clusters.clusters[name].token = token(self.world.clock.now(), jti=self.requests)
        self.entry = stored_form(origin, renewed)
        return read_token(renewed)

    def configure(self) -> str:
        first = self.world.clusters.clusters["prod"].token = token(self.world.clock.now())
        self.world.cluster.configs[SECRET] = text(kubeconfig(user={"token": first}))
        return first


@pytest.fixture
async def issuer(fake: FakeWorld) -> Issuer:
    await connect(fake)
    fake.process.deps.tokens = Issuer(fake)
    fake.process.deps.tokens.configure()
    return fake.process.deps.tokens


async def test_a_token_of_a_day_outlives_it(fake: FakeWorld, issuer: Issuer) -> None:
    await fake.advance(seconds=10)
    for renewals in range(1, 5):
        await fake.advance(seconds=10)
        assert (issuer.requests, condition(fake)["message"]) == (renewals, "it answers")
        assert condition(fake, "TokenRenewed")["status"] == "True"
        await fake.advance(hours=8)
    issuer.refusal, replaced = "not now", issuer.configure()
    await fake.advance(seconds=10)
    assert fake.clusters.connected["prod"].token == replaced


async def test_a_failed_renewal_is_shown_and_retried_but_stops_nothing(fake: FakeWorld, issuer: Issuer) -> None:
    issuer.refusal = "upgrade the chart"
    expires = f"{fake.clock.now() + timedelta(days=1):%Y-%m-%d %H:%M}Z"
    for _ in range(30):
        await fake.advance(seconds=10)
    assert 3 < issuer.requests < 12
    renewal = condition(fake, "TokenRenewed")
    assert (renewal["reason"], condition(fake)["message"]) == ("RenewalFailed", "it answers")
    assert renewal["message"] == f"the token expires at {expires} and cannot be renewed: upgrade the chart"
    await fake.advance(hours=12)
    assert f"expire at {expires}: put new ones into Secret prod-kubeconfig" in condition(fake)["message"]
    await Figures(fake.process.deps).round()
    ((remaining, labels),) = fake.metrics.current["cluster_credentials_remaining_seconds"]
    assert (remaining // 3600, labels) == (11, {"cluster": "prod"})
    assert fake.metrics.current["cluster_credentials_lifetime_seconds"] == [(24 * 3600, labels)]
    issuer.refusal = ""
    await fake.advance(minutes=15)
    assert (condition(fake, "TokenRenewed")["status"], condition(fake)["message"]) == ("True", "it answers")


async def test_an_expired_token_is_named_as_the_cause(fake: FakeWorld, issuer: Issuer) -> None:
    fake.clusters.clusters["prod"].problem = "it refuses the credentials"
    await fake.advance(hours=25)
    assert "Its credentials expired at" in condition(fake)["message"]
    assert "lockflight clusters init prod" in condition(fake)["message"]


async def test_a_second_hub_requests_no_token(fake: FakeWorld, issuer: Issuer) -> None:
    fake.clusters.clusters["prod"].holder = "another-hub"
    await fake.advance(seconds=10)
    assert (condition(fake)["reason"], issuer.requests) == ("OtherOperator", 0)


def test_a_stored_token_goes_only_to_its_own_server():
    first, renewed = token(NOON, 2160), token(NOON + timedelta(hours=1))
    stored = stored_form(origin_of(first, "https://prod"), renewed)
    assert token_in_force(first, origin_of(first, "https://prod"), stored, NOON) == renewed
    assert token_in_force(first, origin_of(first, "https://other"), stored, NOON) == first
    assert token_in_force(first, origin_of(first, "https://prod"), stored + "\r\nHost: x", NOON) == first
    assert token_in_force(first, origin_of(first, "https://prod"), stored, NOON + timedelta(days=2)) == first


def test_a_successor_is_bound_to_the_same_object():
    bound = read_token(token(NOON, 1, **{"kubernetes.io": {"secret": {"name": "handle", "uid": "u"}}}))
    reference = {"apiVersion": "v1", "kind": "Secret", "name": "handle", "uid": "u"}
    assert bound.request()["spec"] == {"expirationSeconds": 3600, "boundObjectRef": reference}


@pytest.mark.parametrize("other", ["", "a.b.c", token(NOON, sub="jo"), token(NOON, exp=None), token(NOON, iat=1e99)])
def test_other_tokens_are_left_alone(other):
    assert read_token(other) is None


@pytest.mark.parametrize("hours", [1, 24, 48, 2160])
def test_a_token_that_is_renewed_never_expires_soon(hours):
    issued = read_token(token(NOON, hours))
    assert not expires_soon(issued.issued, issued.expires, issued.renews_at + timedelta(minutes=9))
    assert expires_soon(issued.issued, issued.expires, issued.expires - timedelta(minutes=29))


def test_commands_print_the_real_expiry():
    api = FakeApi(cluster("prod", ("TokenRenewed", "True", ""), credentialsExpire="2030-01-02T12:00:00Z"))
    assert "the credentials of prod expire at 2030-01-02 12:00 UTC" in run(api, "clusters").stderr
    api.token, api.authority = lambda *_: token(NOON), b""
    for command in ("init", "agent"):
        result = run(api, "clusters", command, "prod")
        assert "expires at 2030-01-02 12:00 UTC (the API server allows 1d, not 90d)" in result.stderr
        assert "certificate-authority-data" not in result.stdout


async def test_a_stored_token_that_could_not_be_read_at_first_is_read_again():
    """Otherwise the operator would keep the configured token, which has expired, until it is restarted."""
    hub = Mock(get=AsyncMock(side_effect=[RefusedError("forbidden"), {"data": {"eu": "dG9rZW4="}}]))
    tokens = ClusterTokens(hub, Mock(), Mock(), "lockflight-system")
    assert [await tokens.stored("eu") for _ in range(3)] == ["", "token", "token"]
