"""One contact with another cluster: its status, its namespaces in the store, and the renewal of its token."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.cluster import Cluster
from lockflight.api.common import find
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.clusters.tokens import origin_of, read_token, stored_form
from lockflight.ports.clusters import AgentToken
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.runtime.state import ClusterTest
from lockflight.workflow.targets.clusters import tokens as cluster_tokens
from lockflight.workflow.targets.clusters.reconcile import contact_once, reconcile
from tests.fakes import FakeClock, FakeCluster, FakeClusters, OtherCluster
from tests.kubeconfigs import kubeconfig, text
from tests.unit.policy.builders import NOW, ROOT, hours, meta
from tests.unit.workflow.deps import make_deps
from tests.workflow.targets.test_cluster_tokens import token

FIRST = token(NOW)
"""It is valid for a day."""


class Hub:
    """With the Cluster prod. It is also the port that renews tokens."""

    def __init__(self, *, credential="token", pull=False, namespace=ROOT, key=None):
        self.api = FakeCluster()
        self.clusters, self.other = FakeClusters(self.api), OtherCluster(token=credential)
        self.clusters.clusters["prod"] = self.other
        self.deps = make_deps(cluster=self.api, clusters=self.clusters, tokens=self, clock=FakeClock(NOW))
        self.renewals, self.refusal, self.entry, self.agent_token = [], None, "", None
        ref = {"name": "prod", **({"key": key} if key else {})}
        spec = {"mode": "Pull"} if pull else {"kubeconfigSecretRef": ref}
        self.cluster = self.api.put(Cluster.model_validate({"metadata": meta("prod", namespace), "spec": spec}))
        self.clusters.agents.add("prod")
        self.configure(credential, key or "kubeconfig")

    def configure(self, credential, key="kubeconfig"):
        self.api.configs["Secret", ROOT, "prod", key] = text(kubeconfig(user={"token": credential}))
        self.other.token = credential

    async def contact(self, after=timedelta()):
        """Returns the time until the next contact."""
        self.deps.clock.advance(after)
        again = await reconcile(self.deps, self.cluster)
        self.cluster = await self.api.get("Cluster", self.cluster.metadata.namespace, "prod")
        return again and again - self.deps.now()

    def condition(self, name="Ready"):
        found = find(self.cluster.status.conditions, name)
        return found and (found.status, found.reason)

    @property
    def message(self):
        return find(self.cluster.status.conditions, "Ready").message

    async def stored(self, _name):
        assert read_token(self.other.token), "only a token that expires has successors"
        return self.entry

    def of_agent(self, _name):
        return self.agent_token

    async def renew(self, _name, _token, origin, of="hub"):
        self.renewals.append(of)
        if self.refusal:
            raise self.refusal
        self.other.token = token(self.deps.now(), jti=len(self.renewals))
        self.entry = stored_form(origin, self.other.token)
        return read_token(self.other.token)

    async def renew_agent(self, name, old, origin):
        return await self.renew(name, old, origin, "agent")


CONNECTED, UNREACHABLE = ("True", "Connected"), ("False", "Unreachable")


async def test_a_cluster_outside_of_the_root_namespace_is_never_contacted():
    hub = Hub(namespace="payments")
    assert await hub.contact() is None
    assert (hub.condition(), hub.clusters.connected) == (("False", "NotInRootNamespace"), {})


@pytest.mark.parametrize("given", [{}, {"pull": True}, {"key": "config"}])
async def test_the_first_contact_records_which_cluster_it_is(given):
    hub = Hub(**given)
    assert (await contact_once(hub.deps, hub.cluster)).uid == hub.other.uid
    assert not hub.api.writes
    assert await hub.contact() == timedelta(seconds=10)
    assert (hub.condition(), hub.cluster.status.uid, hub.cluster.status.last_contact) == (CONNECTED, "uid-of-prod", NOW)
    assert hub.condition("Guarded")


async def test_the_last_contact_is_written_every_five_minutes():
    hub = Hub(pull=True)
    await hub.contact()
    await hub.contact(timedelta(seconds=299))
    assert (hub.cluster.status.last_contact, len(hub.api.writes)) == (NOW, 1)
    await hub.contact(timedelta(seconds=1))
    assert hub.cluster.status.last_contact == hub.deps.now()


async def test_an_outage_is_reported_once_and_retried_soon_at_first():
    hub = Hub(pull=True)
    await hub.contact()
    hub.other.problem = "no route"
    pauses = [(await hub.contact(timedelta(seconds=each))).total_seconds() for each in (60, 12, 60)]
    assert (pauses, hub.condition()) == ([3, 6, 10], UNREACHABLE)
    hub.other.problem = ""
    await hub.contact()
    events = [(each.severity.value, each.reason) for each in hub.deps.events.events]
    assert events == [("Normal", "Connected"), ("Warning", "Unreachable"), ("Normal", "Connected")]


@pytest.mark.parametrize(("change", "reason"), [("uid", "ClusterReplaced"), ("holder", "OtherOperator")])
async def test_a_cluster_that_is_not_ours_is_left_alone(change, reason):
    hub = Hub(credential=FIRST)
    await hub.contact()
    guarded = hub.condition("Guarded")
    setattr(hub.other, change, "another")
    hub.api.put_namespace("prod/payments")
    hub.deps.last_seen.record_cluster_test("prod", ClusterTest(AdmissionStatus(problems=("changed",)), NOW))
    await hub.contact(hours(9))
    assert (hub.condition(), hub.cluster.status.uid, hub.renewals) == (("False", reason), "uid-of-prod", ["hub"])
    assert (hub.deps.store.namespace("prod/payments"), hub.condition("Guarded")) == (None, guarded)
    assert ("in Secret prod;" in hub.message) is (change == "uid")


async def test_the_store_has_the_namespaces_that_the_cluster_has():
    hub = Hub(pull=True)
    for name in ("payments", "test/payments", "prod/gone", "prod/stays"):
        hub.deps.store.put_namespace(TargetNamespace(name, {}))
    for name in ("prod/stays", "prod/new"):
        hub.api.put_namespace(name)
    await hub.contact()
    assert sorted(hub.deps.store.namespaces) == ["payments", "prod/new", "prod/stays", "test/payments"]


@pytest.mark.parametrize(("secret", "reason"), [(None, "Missing"), ("refused", "Missing"), (b"{}", "Invalid")])
async def test_without_its_kubeconfig_all_that_is_known_of_a_cluster_is_forgotten(secret, reason):
    hub = Hub(credential=FIRST)
    hub.api.put_namespace("prod/payments")
    hub.deps.store.put_namespace(TargetNamespace("payments", {}))
    await hub.contact()
    hub.api.configs["Secret", ROOT, "prod", "kubeconfig"] = secret
    if secret == "refused":
        hub.api.refused["get", "Secret"] = RefusedError("forbidden")
    await hub.contact()
    seen = hub.deps.last_seen
    assert (hub.condition(), [*hub.deps.store.namespaces]) == (("False", f"Kubeconfig{reason}"), ["payments"])
    assert (hub.clusters.connected, seen.cluster_test("prod"), seen.renewals) == ({}, None, {})
    with pytest.raises(UnreachableError, match="Secret prod"):
        await contact_once(hub.deps, hub.cluster)


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (AdmissionStatus(), ("True", "PoliciesEnforced")),
        (AdmissionStatus(outdated=True), ("True", "OlderChart")),
        (AdmissionStatus(problems=("changed",)), ("False", "PoliciesNotEnforced")),
        (AdmissionStatus(unknown=("no answer",)), ("False", "CannotEvaluate")),
    ],
)
async def test_a_cluster_is_guarded_only_if_its_policies_were_seen_to_work(result, expected):
    hub = Hub(pull=True)
    hub.deps.last_seen.record_cluster_test("prod", ClusterTest(result, NOW))
    await hub.contact()
    assert hub.condition("Guarded") == expected


async def test_a_token_is_renewed_at_once_and_then_after_a_third_of_its_life():
    hub, counts = Hub(credential=FIRST), []
    for pause in (hours(0), hours(8) - timedelta(seconds=1), timedelta(seconds=1)):
        await hub.contact(pause)
        counts.append(len(hub.renewals))
    assert (counts, hub.condition("TokenRenewed")) == ([1, 1, 2], ("True", "Renewed"))
    assert (hub.cluster.status.credentials_issued, hub.cluster.status.credentials_expire) == (
        NOW + hours(8),
        NOW + hours(32),
    )
    await contact_once(hub.deps, hub.cluster)
    assert hub.clusters.connected["prod"].token == hub.other.token != FIRST


async def test_a_failed_renewal_warns_once_and_is_retried_ever_less_often():
    hub, counts = Hub(credential=FIRST), []
    await hub.contact()
    hub.refusal = RefusedError("forbidden")
    for seconds in (8 * 3600, 9, 1, 90, 49, 1):
        await hub.contact(timedelta(seconds=seconds))
        counts.append(len(hub.renewals) - 1)
        assert (hub.condition(), hub.condition("TokenRenewed")) == (CONNECTED, ("False", "RenewalFailed"))
    assert (counts, hub.deps.events.reasons) == ([1, 1, 2, 3, 3, 4], ["Connected", "RenewalFailed"])


async def test_a_new_token_does_not_wait_for_the_next_attempt():
    hub = Hub(credential=FIRST)
    hub.refusal = RefusedError("forbidden")
    await hub.contact()
    hub.configure(token(NOW, jti="second"))
    await hub.contact()
    assert len(hub.renewals) == 2


@pytest.mark.parametrize(("age", "warns"), [(12, False), (13, True)])
async def test_a_token_that_is_not_renewed_is_named_after_half_of_its_life(age, warns):
    hub = Hub(credential=FIRST)
    hub.refusal = RefusedError("forbidden")
    await hub.contact(hours(age))
    assert ("its credentials expire at" in hub.message) is warns


@pytest.mark.parametrize(("age", "has_expired"), [(23, False), (24, True)])
@pytest.mark.parametrize("pull", [False, True])
async def test_expired_credentials_are_named_as_the_cause_of_an_outage(pull, age, has_expired):
    hub = Hub(credential=FIRST, pull=pull)
    if pull:
        hub.agent_token = AgentToken(FIRST, "renewed")
        await hub.contact()
    hub.other.problem, hub.agent_token = "no route", None
    await hub.contact(hours(age))
    assert (hub.condition(), "credentials expired" in hub.message) == (UNREACHABLE, has_expired)


async def test_the_condition_of_a_token_outlasts_an_outage_but_not_the_token():
    hub = Hub(credential=FIRST)
    await hub.contact()
    hub.other.problem = "no route"
    await hub.contact()
    assert hub.condition("TokenRenewed")
    hub.configure("static")
    await hub.contact()
    assert (hub.condition("TokenRenewed"), hub.condition()) == (None, UNREACHABLE)


@pytest.mark.parametrize(("origin", "is_first"), [(origin_of(FIRST), True), ("earlier", False)])
async def test_the_first_token_of_an_agent_is_renewed_at_once(origin, is_first):
    hub = Hub(pull=True)
    hub.agent_token = AgentToken(FIRST, origin)
    await hub.contact()
    assert hub.renewals == ["agent"] * is_first


async def test_a_restarted_operator_goes_on_with_the_renewed_token():
    hub = Hub(credential=FIRST)
    await hub.contact()
    access = replace(hub.clusters.connected["prod"], token=FIRST)
    renewed, credentials = await cluster_tokens.of_kubeconfig(hub.deps, "prod", access)
    assert (renewed.token, credentials.is_first) == (hub.other.token, False)
