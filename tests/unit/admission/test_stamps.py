"""What the webhook stamps on an object. tests/integration/admission compares it with the policies."""

from copy import deepcopy
from typing import Any

import pytest

from lockflight.admission import connector, on_call
from lockflight.admission.break_glass import MAX_GUARD_CHANGES
from lockflight.admission.manifest import OPERATOR
from lockflight.admission.stamps import MARK, STAMPS, Installation, Request
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION
from lockflight.api.identities import Identities
from lockflight.policy.approvals.persons import Persons

Object = dict[str, Any]
GROUP = "lockflight-break-glass"
INSTALLATION = Installation(OPERATOR, GROUP, Persons(Identities(programs=("relay-*",), shared=("team-*",))))
DEPLOYER, ACCOUNT = "lockflight:deployer:shop", "system:serviceaccount:tickets:relay"
BEFORE, UNTIL, AFTER = "2026-12-01T09:59:59Z", "2026-12-01T10:00:00Z", "2026-12-01T10:00:01Z"


def table(names: str, cases: dict[str, tuple[Any, ...]]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(names, cases.values(), ids=cases)


def obj(annotations: dict[str, str] | None = None, metadata: Object | None = None, **fields: Any) -> Object:
    """An object with annotations of Lockflight, which are given without their prefix."""
    named = {key if "/" in key else f"lockflight.dev/{key}": value for key, value in (annotations or {}).items()}
    return {"metadata": {**({"annotations": named} if named else {}), **(metadata or {})}, **fields}


def stamped(stamp: str, new: Object, old: Object | None = None, user: str = "ann", **request: Any) -> Object:
    """The object after the patch, which fails like that of an API server if a path does not exist."""
    result = deepcopy(new)
    fields = {"groups": ("staff",), "namespace": "shop", **request}
    for step in STAMPS[stamp](Request(user=user, new=new, old=old, **fields), INSTALLATION):
        *path, last = (part.replace("~1", "/") for part in step["path"].split("/")[1:])
        parent = result
        for key in path:
            parent = parent[int(key) if isinstance(parent, list) else key]
        if step["op"] == "remove":
            del parent[last]
        else:
            parent[last] = step["value"]
    return result


def marks(result: Object) -> dict[str, str]:
    return {key.removeprefix("lockflight.dev/"): v for key, v in (result["metadata"].get("annotations") or {}).items()}


def test_a_request_is_read_from_a_review_in_which_anything_may_be_missing() -> None:
    review = {"userInfo": {"username": "ann", "groups": ["staff"]}, "namespace": "shop", "object": {}, "oldObject": {}}
    assert Request.of(review) == Request("ann", ("staff",), "shop", {}, {})
    assert Request.of({"userInfo": "ann", "namespace": 7, "object": {}}) == Request("", (), "", {}, None)


@table("user, expected", {
    "the deployer of the namespace": (DEPLOYER, True),
    "the account of its tool": ("system:serviceaccount:flux-system:lockflight-deployer-shop", True),
    "the deployer of another namespace": ("lockflight:deployer:bank", False),
    "the tool of another namespace": ("system:serviceaccount:flux-system:lockflight-deployer-bank", False),
    "a user who is named like the account": ("oidc:lockflight-deployer-shop", False),
})  # fmt: skip
def test_who_counts_as_the_deployer(user: str, expected: bool) -> None:
    assert Request(user, (), "shop", {}, None).by_deployer is expected


BY_JO, EDITED = {"creator": "jo"}, {"creator": "jo", "editors": "bob"}
ONE, TWO = {"a": 1, "b": 2}, {"a": 2, "b": 2}


@table("old, new, user, expected", {
    "the creator is who creates it": (None, obj(spec=ONE), "ann", {"creator": "ann"}),
    "claimed authors are replaced": (None, obj(EDITED, spec=ONE), "ann", {"creator": "ann"}),
    "annotations may be null": (None, obj(metadata={"annotations": None}), "ann", {"creator": "ann"}),
    "other annotations stay": (None, obj({"note": "x"}), "ann", {"note": "x", "creator": "ann"}),
    "removed authors return": (obj(EDITED, spec=ONE), obj(spec=ONE), "ann", EDITED),
    "an edit makes an editor": (obj(BY_JO, spec=ONE), obj(spec=TWO), "bob", EDITED),
    "editors add up": (obj(EDITED, spec=ONE), obj(spec=TWO), "bo", {**BY_JO, "editors": "bob\nbo"}),
    "an editor is listed once": (obj(EDITED, spec=ONE), obj(spec=TWO), "bob", EDITED),
    "the creator is no editor": (obj(BY_JO, spec=ONE), obj(spec=TWO), "jo", BY_JO),
    "another order of keys is no edit": (obj(BY_JO, spec=ONE), obj(spec={"b": 2, "a": 1}), "bob", BY_JO),
    "true instead of 1 is an edit": (obj(BY_JO, spec={"a": 1}), obj(spec={"a": True}), "bob", EDITED),
    "an unknown creator cannot be claimed": (obj(spec=ONE), obj(BY_JO, spec=ONE), "jo", {}),
})  # fmt: skip
def test_authors(old: Object | None, new: Object, user: str, expected: dict[str, str]) -> None:
    assert marks(stamped("stamp-four-eyes", new, old, user)) == expected


def test_an_edit_of_a_rule_names_its_author() -> None:
    old = obj(EDITED, {"uid": "u", "generation": 2}, spec=ONE)
    edited = stamped("stamp-four-eyes", obj(EDITED, spec=TWO), old, "bob", resource="environments")
    assert marks(edited) == {**EDITED, "last-edit": "u/3 bob"}


def test_an_object_that_needs_no_stamp_is_not_changed() -> None:
    assert stamped("stamp-four-eyes", obj(), obj()) == obj()


@pytest.mark.parametrize("stamp", ["stamp-releases", "stamp-delegations"])
def test_the_groups_are_those_of_the_creator_for_good(stamp: str) -> None:
    claimed = obj({"creator-groups": "cab"})
    created = stamped(stamp, claimed, groups=("dev", "staff"))
    assert marks(created) == {"creator-groups": "dev\nstaff"}
    assert stamped(stamp, claimed, created, groups=("cab",)) == created


APPROVALS = "stamp-changerequests-approvals"
YES, NO, RELAYED = {"decision": "Approved"}, {"decision": "Rejected"}, {"decision": "Approved", "onBehalfOf": "bob"}
EARLIER = {"by": "jo", "decision": "Approved"}


def decided(entry: Any, status: Object, stamp: str = APPROVALS, generation: int = 1, **request: Any) -> Any:
    """A second entry in ``approvals``, after stamping."""
    status = {"approvals": [EARLIER], "observedGeneration": generation, **status}
    old = obj(metadata={"generation": generation}, status=status)
    first, second = stamped(stamp, obj(status={"approvals": [EARLIER, entry]}), old, **request)["status"]["approvals"]
    assert first == EARLIER
    return second


def test_a_new_entry_gets_its_real_author_and_what_they_decided_on() -> None:
    entry = decided({**YES, "by": "bob", "groups": ["cab"]}, {"planDigest": "p"})
    assert entry == {**YES, "by": "ann", "groups": ["staff"], "generation": 1, "planDigest": "p"}


def test_an_approval_of_an_earlier_state_is_not_moved_to_the_current_one() -> None:
    entry = decided({**YES, "generation": 2, "planDigest": "earlier"}, {"planDigest": "p"})
    assert (entry["generation"], entry["planDigest"]) == (2, "earlier")


def test_an_entry_of_an_object_without_a_generation_matches_none() -> None:
    assert stamped(APPROVALS, obj(status={"approvals": [YES]}), obj())["status"]["approvals"][0]["generation"] == 0


PLANNED, HIGH_RISK = {"planDigest": "p"}, {"planDigest": "p", "planDigestDemanded": True}


@table("entry, status, sender, is_filled_in", {
    "there is no plan": (YES, {}, {}, False),
    "the approval of a high risk": (YES, HIGH_RISK, {}, False),
    "the rejection of a high risk": (NO, HIGH_RISK, {}, True),
    "an approval after a new plan": (YES, {**PLANNED, "replanned": True}, {}, False),
    "an approval after an edit": (YES, PLANNED, {"generation": 2}, False),
    "a rejection after an edit": (NO, PLANNED, {"generation": 2}, True),
    "a relayed rejection": ({**RELAYED, **NO}, PLANNED, {"user": ACCOUNT}, True),
    "a deputy": (RELAYED, PLANNED, {}, True),
    "a relay with a service account": (RELAYED, PLANNED, {"user": ACCOUNT}, False),
    "a relay in the group of service accounts": (RELAYED, PLANNED, {"groups": ("system:serviceaccounts",)}, False),
    "a relay that the settings call a program": (RELAYED, PLANNED, {"user": "relay-1"}, False),
    "a shared name, which is no program": (RELAYED, PLANNED, {"user": "team-a"}, True),
    "a service account for itself": (YES, PLANNED, {"user": ACCOUNT}, True),
    "a list without deputies": (RELAYED, PLANNED, {"user": ACCOUNT, "stamp": "stamp-environments-approvals"}, True),
})  # fmt: skip
def test_who_has_to_name_the_plan_themselves(entry: Object, status: Object, sender: Object, is_filled_in: bool) -> None:
    assert ("planDigest" in decided(entry, status, **sender)) is is_filled_in


def test_nothing_is_stamped_for_the_operator_or_without_a_new_entry() -> None:
    assert decided(YES, PLANNED, user=OPERATOR) == YES
    assert decided("no object", PLANNED) == "no object"
    same = obj(status={"approvals": [EARLIER]})
    assert stamped(APPROVALS, same, same) == same


def test_only_tickets_without_an_author_get_one() -> None:
    result = stamped(connector.STAMP, obj(status={"tickets": [{"by": "jo"}, "no object", {}]}), obj())
    assert result["status"]["tickets"] == [{"by": "jo"}, "no object", {"by": "ann"}]


OPENED = {"break-glass-until": UNTIL, "break-glass": "jo"}


@table("old, new, opener", {
    "opening names who opens": ({}, OPENED, "ann"),
    "extending names who extends": ({**OPENED, "break-glass-until": BEFORE}, OPENED, "ann"),
    "another edit keeps the name": (OPENED, OPENED, "jo"),
    "closing removes the name": (OPENED, {"break-glass": "jo"}, None),
    "a closed namespace has no name": ({}, {}, None),
})  # fmt: skip
def test_the_opening_of_a_namespace(old: dict[str, str], new: dict[str, str], opener: str | None) -> None:
    assert marks(stamped("stamp-break-glass-opening", obj(new), obj(old))).get("break-glass") == opener


def marked(new: Object, old: Object | None, until: str = UNTIL, **request: Any) -> dict[str, str]:
    namespace = obj({"break-glass-until": until})
    return marks(stamped(MARK, new, old, **{"groups": (GROUP,), "namespace_object": namespace, **request}))


def written(*times: str) -> Object:
    return {"creationTimestamp": BEFORE, "managedFields": [{"time": time} for time in times]}


@table("metadata, old, given, is_marked", {
    "a new object": ({}, None, {}, True),
    "an update before the end": (written(BEFORE), obj(), {}, True),
    "an update at the end": (written(BEFORE, UNTIL), obj(), {}, False),
    "an object that is created after the end": ({"creationTimestamp": AFTER}, None, {}, False),
    "an update that hides its time": (written(), obj(), {}, False),
    "somebody outside of the group": ({}, None, {"groups": ("staff",)}, False),
    "a closed namespace": ({}, None, {"until": ""}, False),
    "an end that is no time": ({}, None, {"until": "tomorrow"}, False),
})  # fmt: skip
def test_which_writes_count_as_break_glass(
    metadata: Object, old: Object | None, given: Object, is_marked: bool
) -> None:
    assert marked(obj(metadata=metadata), old, **given) == ({"break-glass": "ann"} if is_marked else {})


def secret(keys: str | None = None, mark: str = "", kind: str = "Secret", version: str = "v1", **data: str) -> Object:
    annotations = ({} if keys is None else {"break-glass-keys": keys}) | ({"break-glass": mark} if mark else {})
    return obj(annotations, written(BEFORE), apiVersion=version, kind=kind, data=data)


@table("old, new, keys", {
    "all of a new Secret": (None, secret(b="1", a="1"), "a,b"),
    "all of a new ConfigMap": (None, secret(kind="ConfigMap") | {"binaryData": {"a": "1"}}, "a"),
    "only the changed ones": (secret(a="1", b="1"), secret(a="1", b="2"), "b"),
    "with those from before": (secret("a", "jo", a="1", b="1", c="1"), secret(a="1", b="2", c="1"), "a,b"),
    "all if an earlier write listed none": (secret(None, "jo", a="1", b="1"), secret(a="1", b="2"), "a,b"),
    "none of another kind": (None, secret(kind="Service", a="1"), None),
    "none of another group": (None, secret(version="vault.example/v1", a="1"), None),
})  # fmt: skip
def test_the_keys_that_break_glass_has_written(old: Object | None, new: Object, keys: str | None) -> None:
    assert marked(new, old).get("break-glass-keys") == keys


@table("new, expected", {
    "keys that it left stay listed": (secret("a,b", "jo", a="1", b="2", c="1"), {"break-glass-keys": "a"}),
    "the list goes with the last key": (secret("a,b", "jo", b="2", c="1"), {}),
    "a removed list does not return": (secret(None, "jo", a="1", b="1"), {}),
})  # fmt: skip
def test_the_deployer_takes_an_object_back(new: Object, expected: dict[str, str]) -> None:
    assert marked(new, secret("a,b", "jo", a="1", b="1", c="1"), user=DEPLOYER) == expected


def namespace(tier: str, annotations: dict[str, str] | None = None) -> Object:
    return obj(annotations, {"labels": {"lockflight.dev/tier": tier, "team": tier}})


LOWERED = "ann\t-lockflight.dev/tier=UAT\t+lockflight.dev/tier=Local"
FULL = "x" * MAX_GUARD_CHANGES


@table("old, new, user, changes", {
    "a lowered tier": (namespace("UAT"), namespace("Local"), "ann", LOWERED),
    "a further writer": (
        namespace("Production", {"guard-writers": "a"}), namespace("Production", {"guard-writers": "a\nb"}), "ann",
        "ann\t+writer=b",
    ),
    "the account of a tool": (
        namespace("UAT"), namespace("UAT", {TOOL_NAMESPACE_ANNOTATION: "argo"}), "ann",
        f"ann\t+{TOOL_NAMESPACE_ANNOTATION}=argo",
    ),
    "a name cannot add a line": (namespace("UAT"), namespace("Local"), "jo\n\tann", f"jo  {LOWERED}"),
    "changes add up": (namespace("UAT", {"guard-changed": "jo"}), namespace("Local"), "ann", f"jo\n{LOWERED}"),
    "the last that fits": (namespace("UAT", {"guard-changed": FULL}), namespace("Local"), "ann", f"{FULL}\n{LOWERED}"),
    "a full list": (namespace("UAT", {"guard-changed": f"{FULL}x"}), namespace("Local"), "ann", f"{FULL}x"),
    "people cannot remove them": (namespace("UAT", {"guard-changed": "jo"}), namespace("UAT"), "ann", "jo"),
    "the operator removes them": (namespace("UAT", {"guard-changed": "jo"}), namespace("UAT"), OPERATOR, None),
    "a namespace without a guard": (namespace("Local"), namespace("UAT"), "ann", None),
})  # fmt: skip
def test_changes_to_the_guard(old: Object, new: Object, user: str, changes: str | None) -> None:
    assert marks(stamped("stamp-guard-changes", new, old, user)).get("guard-changed") == changes


def test_a_job_of_somebody_on_call_names_them_and_waits() -> None:
    job = stamped(on_call.STAMP, obj(spec={"suspend": False}))
    assert (marks(job), job["spec"]) == ({"started-by": "ann"}, {"suspend": True})


def test_a_restart_names_its_time_and_its_user() -> None:
    restarted = obj(spec={"template": obj({"kubectl.kubernetes.io/restartedAt": UNTIL})})
    assert marks(stamped(on_call.STAMP, restarted, obj())) == {"restarted-by": f"{UNTIL} ann"}
