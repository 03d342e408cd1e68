"""The webhook for older servers: it stamps exactly like the policies, and sees only what lacks a stamp."""

import base64
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.devcluster.state import free_port
from tests.scans import SCAN_REPORT
from tests.waiting import eventually

from .attacks_guard import REASON, RESTART, UNTIL, WRITERS, close_glass, configmap, instant, open_glass
from .attacks_tickets import TICKET, needing_ticket
from .conftest import SHIPPED, apply, await_policies, running_webhook
from .world import (
    API,
    APPLY,
    JSON_PATCH,
    MERGE_PATCH,
    POLICIES,
    ROOT,
    STACK,
    TARGET,
    Caller,
    ObjectWithEntries,
    RefusedError,
    World,
    append,
    attempts,
    digest,
    entry,
)

CREATOR, EDITORS, GROUPS = (f"lockflight.dev/{name}" for name in ("creator", "editors", "creator-groups"))
MARK, CHANGED = "lockflight.dev/break-glass", "lockflight.dev/guard-changed"
STAMPS = "\n---\n".join(text for stem, text in SHIPPED.items() if stem.startswith("stamp"))
CONFIGURATION = f"{POLICIES}/mutatingwebhookconfigurations/lockflight-stamps"
NAMESPACE, CONFIGMAPS = f"/api/v1/namespaces/{TARGET}", f"/api/v1/namespaces/{TARGET}/configmaps"
DEPLOYER = f"lockflight:deployer:{TARGET}"

Requests = dict[str, Callable[[], Any]]


def dry_run(world: World, who: str, method: str, path: str, body: Any, content: str = MERGE_PATCH, **more: Any) -> Any:
    """What would be stored, without what differs each time, or the refusal."""
    content = "application/json" if method in {"POST", "PUT"} else content
    try:
        stored = world.send(who, method, f"{path}?dryRun=All&fieldManager=test", body, content, **more)
    except RefusedError as refusal:
        # Any of several policies may be the one that is named.
        return "refused", refusal.status // 100
    for key in ("uid", "creationTimestamp", "resourceVersion", "managedFields"):
        stored["metadata"].pop(key, None)
    return stored


def annotated(annotations: dict[str, Any] | None, **rest: Any) -> dict[str, Any]:
    return {"metadata": {"annotations": annotations}, **rest}


def about_authors(world: World) -> Requests:
    send, requests = partial(dry_run, world), Requests()
    forged = {CREATOR: "somebody", EDITORS: "alice\nbob", GROUPS: "cab", "kept": "yes"}
    makers = {"changerequests": "jo", "releases": "jo", "promotions": "operator", "delegations": "alice"}
    makers |= dict.fromkeys(("environments", "freezewindows", "releasecalendars", "standardchanges"), "gov")
    for plural, who in (makers | {"notifiers": "admin"}).items():
        for name, annotations in {"plain": None, "forged": forged, "empty": {CREATOR: "", EDITORS: ""}}.items():
            obj = world.manifest(plural)
            obj["metadata"]["annotations"] = annotations
            path = f"{API}/namespaces/{STACK}/{plural}"
            requests[f"create {name} {plural}"] = partial(send, who, "POST", path, obj)
            requests[f"apply {name} {plural}"] = partial(
                send, "admin", "PATCH", f"{path}/{obj['metadata']['name']}", obj, APPLY
            )
    change, release = world.make("changerequests"), world.make("releases")
    world.send("joan", "PATCH", change.path, {"spec": {"title": "b"}}, MERGE_PATCH)
    assert world.old is not None
    for name, thing in {"edited": change, "unstamped": world.old}.items():
        for who in ("jo", "joan", "nosy"):
            for what, body in {
                "spec": {"spec": {"title": "c"}},
                "labels": {"metadata": {"labels": {"a": "b"}}},
                "forged": annotated(forged, spec={"title": "c"}),
                "removed": annotated(None),
            }.items():
                requests[f"{who} patches {what} of {name}"] = partial(send, who, "PATCH", thing.path, body)
    for what, body in {"forged": annotated(forged), "removed": annotated(None)}.items():
        requests[f"{what} groups"] = partial(send, "nosy", "PATCH", release.path, body)
    environment = world.make("environments", "gov", values={"debug": True})
    as_number = {"spec": {"values": {"debug": 1}}}
    requests["true becomes 1"] = partial(send, "maker", "PATCH", environment.path, as_number)
    return requests


def changed_since_read(world: World) -> dict[str, ObjectWithEntries]:
    things = {name: world.planned() for name in ("replanned", "edited", "lagging")}
    things["rule in force"] = rule = world.planned("environments", who="gov")
    world.observe(things["replanned"], planDigest=digest("other"), replanned=True)
    world.observe(rule, inForce={"generation": 1, "planDigest": digest("the plan")})
    world.send("gov", "PATCH", rule.path, {"spec": {"soak": "1h"}}, MERGE_PATCH)
    for name in ("edited", "lagging"):
        world.send("jo", "PATCH", things[name].path, {"spec": {"title": "Something else"}}, MERGE_PATCH)
    for thing in (things["edited"], rule):
        world.plan(thing, "other", generation=2)
    return things


def about_entries(world: World) -> Requests:
    requests = Requests()

    def add(name: str, who: str, thing: ObjectWithEntries, sent: Any, **more: Any) -> None:
        variants = {"plain": {}, "forged": {"by": "bob", "groups": ["x"]}, "stale": {"generation": 7}}
        for variant, fields in variants.items():
            patch = append(thing.entries, sent | fields)
            requests[f"{name}, {variant}"] = partial(
                dry_run, world, who, "PATCH", thing.status, patch, JSON_PATCH, **more
            )

    change, risky, reviewed, seen = world.planned(), world.planned(), world.planned(), digest("the plan")
    world.append_entries("bob", change, entry())
    world.observe(risky, planDigestDemanded=True)
    world.observe(reviewed, phase="Review")
    things = {"change": change, "high risk": risky, "no plan": world.make("changerequests")}
    for name, thing in (things | changed_since_read(world)).items():
        for decision in ("Approved", "Rejected"):
            add(f"{decision} {name}", "alice", thing, entry(decision=decision))
        stamps = {"by": "alice", "groups": ["cab", "system:authenticated"], "generation": 1, "planDigest": seen}
        add(f"signed withdrawal {name}", "alice", thing, entry(decision="Withdrawn") | stamps)
        add(f"named plan {name}", "alice", thing, entry(planDigest=seen))
        add(f"other plan {name}", "alice", thing, entry(planDigest=digest("other")))
    for who in ("dan", "relay", "operator"):
        add(f"{who} for alice", who, change, entry(onBehalfOf="alice"))
        add(f"{who} for alice with plan", who, change, entry(onBehalfOf="alice", planDigest=seen))
    add("submission", "jo", replace(change, entries="submissions"), {"role": "requester"})
    review = {"role": "cab", "outcome": "Successful", "summary": "fine"}
    add("review", "alice", replace(reviewed, entries="review"), review)
    for plural in ("standardchanges", "environments", "freezewindows", "releasecalendars"):
        add(plural, "alice", world.planned(plural, who="gov"), entry())
    promotion = world.planned("promotions")
    add("sign-off", "quinn", promotion, entry("qa"))
    world.observe(promotion, steps=[{"name": "dns", "role": "ops", "state": "Authorized"}])
    add("step", "quinn", replace(promotion, entries="attestations"), {"role": "ops", "step": "dns", "result": "Passed"})
    add("evidence", "robot", world.planned("releases"), {"type": "unit-tests", "result": "Passed"})
    scanned = world.planned("releases")
    world.observe(scanned, scanReports=[])
    add("scan", "robot", replace(scanned, entries="scanReports"), SCAN_REPORT)
    ticketed = needing_ticket(world)
    for name, tickets in {"new": [TICKET], "forged": [TICKET | {"by": "bob"}], "odd": [None, TICKET]}.items():
        for who in ("connector", "alice"):
            body = {"status": {"tickets": tickets}}
            requests[f"{name} ticket by {who}"] = partial(dry_run, world, who, "PATCH", ticketed.status, body)
    for odd in (None, "text", [], {}):
        patch = [{"op": "add", "path": "/status/approvals/-", "value": odd}]
        requests[f"entry {odd}"] = partial(dry_run, world, "alice", "PATCH", change.status, patch, JSON_PATCH)
    return requests


def about_namespaces(world: World) -> Requests:
    """Break-glass access to TARGET is open."""
    send, closed = partial(dry_run, world), "/api/v1/namespaces/admission-uat"
    opening = {UNTIL: instant(minutes=30), REASON: "INC-2"}
    marked = f"{CONFIGMAPS}/marked-once"
    world.send("glass", "POST", CONFIGMAPS, configmap("marked-once"), again=True)
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "mine"}}
    leases = f"/apis/coordination.k8s.io/v1/namespaces/{TARGET}/leases"
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "mine"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
    }
    bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/admission-uat/rolebindings"
    both = {"as_user": "root", "as_group": ("system:masters", "lockflight-break-glass")}
    audit = {"metadata": {"labels": {"lockflight.dev/guard": "Audit"}}}
    data = {"data": {"a": "c"}}
    return {
        "open": partial(send, "incident", "PATCH", closed, annotated(opening)),
        "open as another": partial(send, "incident", "PATCH", closed, annotated(opening | {MARK: "bob"})),
        "close": partial(send, "incident", "PATCH", NAMESPACE, annotated({UNTIL: None, REASON: None})),
        "write": partial(send, "glass", "POST", CONFIGMAPS, configmap()),
        "write as another": partial(send, "glass", "PATCH", marked, annotated({MARK: "bob"}, **data)),
        "add keys": partial(send, "glass", "PATCH", marked, {"data": {"c": "d"}, "binaryData": {"b": "eA=="}}),
        "hide the keys": partial(send, "glass", "PATCH", marked, annotated({f"{MARK}-keys": None})),
        "deploy beside it": partial(send, "admin", "PATCH", marked, {"data": {"c": "d"}}, as_user=DEPLOYER),
        "write a lease": partial(send, "admin", "POST", leases, lease, **both),
        "write while closed": partial(send, "admin", "POST", bindings, binding, **both),
        "write where unguarded": partial(send, "glass", "POST", "/api/v1/namespaces/default/configmaps", configmap()),
        "deploy over it": partial(send, "admin", "PATCH", marked, data, as_user=DEPLOYER),
        "deploy": partial(send, "admin", "POST", CONFIGMAPS, configmap(), as_user=DEPLOYER),
        "writers": partial(send, "super", "PATCH", NAMESPACE, annotated({WRITERS: "user:x create pods\n"})),
        "tool": partial(send, "super", "PATCH", NAMESPACE, annotated({"lockflight.dev/tool-namespace": "mine"})),
        "audit only": partial(send, "super", "PATCH", closed, audit),
        "forged change": partial(send, "super", "PATCH", closed, annotated({CHANGED: "alice"})),
        "forged change elsewhere": partial(
            send, "super", "PATCH", "/api/v1/namespaces/default", annotated({CHANGED: "alice"})
        ),
        "recorded change": partial(send, "operator", "PATCH", NAMESPACE, annotated({CHANGED: None})),
    }


def about_routine_work(world: World) -> Requests:
    def stamps(who: str, method: str, path: str, body: Any) -> Any:
        """A Job has its UID in several places."""
        stored = dry_run(world, who, method, path, body)
        if not isinstance(stored, dict):
            return stored
        return {"annotations": stored["metadata"].get("annotations"), "suspend": stored["spec"].get("suspend")}

    deployments, jobs = f"/apis/apps/v1/namespaces/{TARGET}/deployments", f"/apis/batch/v1/namespaces/{TARGET}/jobs"
    pod = {"containers": [{"name": "a", "image": "a"}]}
    template = {"metadata": {"labels": {"a": "restarted"}}, "spec": pod}
    spec = {"replicas": 0, "selector": {"matchLabels": {"a": "restarted"}}, "template": template}
    deployment = {"metadata": {"name": "restarted"}, "spec": spec}
    world.send("admin", "POST", deployments, deployment, as_user=DEPLOYER, again=True)
    # The controller annotates it.
    eventually(lambda: world.send("admin", "GET", f"{deployments}/restarted")["metadata"].get("annotations"))
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "report", "uid": "1"}
    job = {
        "metadata": {"name": "now", "ownerReferences": [owner]},
        "spec": {"template": {"spec": pod | {"restartPolicy": "Never"}}},
    }
    return {
        "restart": partial(stamps, "pager", "PATCH", f"{deployments}/restarted", RESTART),
        "run a CronJob": partial(stamps, "pager", "POST", jobs, job),
        "run a CronJob in an emergency": partial(stamps, "glass", "POST", jobs, job),
    }


def outcomes(requests: Requests) -> dict[str, Any]:
    return {name: request() for name, request in requests.items()}


class Comparison:
    """The same requests with the policies, and then with the webhook instead of them."""

    def __init__(self, world: World) -> None:
        self.requests = (
            about_authors(world) | about_entries(world) | about_namespaces(world) | about_routine_work(world)
        )
        self.by_policies = outcomes(self.requests)


@pytest.fixture(scope="module")
def compared(cluster: ClusterLike, world: World) -> Iterator[Comparison]:
    open_glass(world)
    comparison = Comparison(world)
    cluster.kubectl("delete", "-f", "-", stdin=STAMPS)
    try:
        for _ in attempts("nothing stamps any more"):
            if comparison.requests["create plain changerequests"]() == ("refused", 4):
                break
        with running_webhook(cluster):
            for _ in attempts("the webhook stamps"):
                if comparison.requests["create plain changerequests"]() != ("refused", 4):
                    break
            yield comparison
    finally:
        apply(cluster, STAMPS)
        await_policies(world)
        close_glass(world)
        world.send("admin", "DELETE", f"{CONFIGMAPS}/marked-once", as_user=DEPLOYER)


def test_the_webhook_stamps_exactly_like_the_policies(compared: Comparison, world: World) -> None:
    assert outcomes(compared.requests) == compared.by_policies
    accepted = json.dumps([outcome for outcome in compared.by_policies.values() if isinstance(outcome, dict)])
    # Otherwise both could agree by refusing everything.
    for stamp in (
        CREATOR,
        EDITORS,
        GROUPS,
        MARK,
        "a,b,c",
        "now pager",
        "lockflight.dev/started-by",
        CHANGED,
        "planDigest",
        "releaseDigest",
        "onBehalfOf",
        "step",
    ):
        assert f'"{stamp}"' in accepted
    names = {
        hook["name"].removesuffix(".lockflight.dev") for hook in world.send("admin", "GET", CONFIGURATION)["webhooks"]
    }
    assert names == {stem.removesuffix(".yaml") for stem in SHIPPED if stem.startswith("stamp")}


@pytest.fixture
def as_webhook(cluster: ClusterLike, compared: Comparison) -> Iterator[Caller]:
    token = cluster.token(ROOT, "lockflight-webhook")
    caller = Caller(cluster.service_account_kubeconfig(ROOT, "lockflight-webhook", token))
    yield caller
    caller.close()


WIDENINGS: dict[str, Callable[[dict[str, Any]], object]] = {
    "conditions": lambda obj: obj["webhooks"][0].pop("matchConditions"),
    "rules": lambda obj: obj["webhooks"][-1]["rules"][0].update(resources=["pods"], apiGroups=[""]),
    "address": lambda obj: obj["webhooks"][1]["clientConfig"].update(url="https://127.0.0.1:1/"),
    "failure policy": lambda obj: obj["webhooks"][2].update(failurePolicy="Fail"),
    "another webhook": lambda obj: obj["webhooks"].append(obj["webhooks"][0] | {"name": "more.lockflight.dev"}),
    "one webhook less": lambda obj: obj["webhooks"].pop(),
    "owner": lambda obj: obj["metadata"].update(finalizers=["lockflight.dev/stay"]),
}


def test_the_webhook_can_only_publish_its_certificate(as_webhook: Caller, world: World) -> None:
    stored = as_webhook.send("GET", CONFIGURATION)
    for name, widen in WIDENINGS.items():
        changed = deepcopy(stored)
        widen(changed)
        with pytest.raises(RefusedError, match="the webhook can only change caBundle"):
            as_webhook.send("PUT", f"{CONFIGURATION}?dryRun=All&fieldManager={name.replace(' ', '-')}", changed)
    stored["webhooks"][0]["clientConfig"]["caBundle"] = base64.b64encode(b"other").decode()
    as_webhook.send("PUT", f"{CONFIGURATION}?dryRun=All", stored)
    with pytest.raises(RefusedError, match="cannot update resource"):
        world.send("operator", "PUT", f"{CONFIGURATION}?dryRun=All", stored)


@contextmanager
def failing_calls(compared: Comparison, world: World) -> Iterator[None]:
    """Every call of the webhook fails its request."""
    working = world.send("admin", "GET", CONFIGURATION)["webhooks"]
    failing = deepcopy(working)
    for hook in failing:
        hook["failurePolicy"] = "Fail"
        hook["clientConfig"]["url"] = f"https://127.0.0.1:{free_port()}/"
    needs_stamp = compared.requests["create plain changerequests"]
    world.send("admin", "PATCH", CONFIGURATION, {"webhooks": failing}, MERGE_PATCH)
    try:
        eventually(lambda: needs_stamp() == ("refused", 5), "calls of the webhook to fail")
        yield
    finally:
        world.send("admin", "PATCH", CONFIGURATION, {"webhooks": working}, MERGE_PATCH)
        eventually(lambda: isinstance(needs_stamp(), dict), "the webhook to stamp again")


def test_complete_and_unrelated_requests_never_reach_the_webhook(compared: Comparison, world: World) -> None:
    """So a compromised webhook cannot change them."""
    change, release = world.planned(), world.manifest("releases")
    release["metadata"]["annotations"] = {CREATOR: "jo", GROUPS: "developers\nsystem:authenticated"}
    stamps = {"by": "alice", "groups": ["cab", "system:authenticated"], "generation": 1}
    complete = append("approvals", entry(decision="Rejected", planDigest=digest("the plan"), **stamps))
    send = partial(dry_run, world)
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "unrelated"}}
    with failing_calls(compared, world):
        unseen = [
            send("alice", "PATCH", change.status, complete, JSON_PATCH),
            send("jo", "POST", f"{API}/namespaces/{STACK}/releases", release),
            send("joan", "PATCH", change.path, annotated({EDITORS: "joan"}, spec={"title": "b"})),
            send("operator", "PATCH", change.status, {"status": {"phase": "Review"}}),
            send("admin", "POST", "/api/v1/namespaces", namespace),
            send("admin", "PATCH", "/api/v1/namespaces/default", annotated({"a": "b"})),
            send("admin", "PATCH", NAMESPACE, annotated({"a": "b"})),
            *(compared.requests[name]() for name in ("deploy", "write a lease", "write where unguarded")),
        ]
    assert [outcome for outcome in unseen if not isinstance(outcome, dict)] == []
