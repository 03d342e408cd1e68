"""Servers without mutating policies (before Kubernetes 1.36) while the webhook is down: clients send every field."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from lockflight.devcluster.external import ClusterLike
from lockflight.policy.targets.access.guard import with_closed_session
from tests.printed import commands_in, problem_of
from tests.scans import SCAN_REPORT

from .attacks_governance import EDITS
from .attacks_guard import annotate, instant
from .conftest import OLDER, SHIPPED, apply, await_policies
from .world import API, MERGE_PATCH, ObjectWithEntries, RefusedError, World, attempts, digest, entry

CREATOR, EDITORS = "lockflight.dev/creator", "lockflight.dev/editors"
STAMPS = "\n---\n".join(text for stem, text in SHIPPED.items() if stem.startswith("stamp"))
WHO = {"by": "alice", "groups": ["cab", "system:authenticated"]}
SEEN = {"generation": 1, "planDigest": digest("the plan")}


@pytest.fixture(scope="module")
def strict(cluster: ClusterLike, world: World) -> Iterator[World]:
    """The stack without the stamping policies, or on an older server, without the webhook."""
    stamps = _webhook_configuration(cluster) if OLDER else STAMPS
    cluster.kubectl("delete", "-f", "-", stdin=stamps)
    for _ in attempts("nothing stamps any more"):
        try:
            create(world, "jo", dry_run=True)
        except RefusedError:
            break
    yield world
    apply(cluster, stamps)
    await_policies(world)


def _webhook_configuration(cluster: ClusterLike) -> str:
    (found,) = json.loads(cluster.kubectl("get", "mutatingwebhookconfigurations", "-o", "json"))["items"]
    kept = {key: value for key, value in found["metadata"].items() if key in ("name", "labels", "annotations")}
    return json.dumps(found | {"metadata": kept})


def create(
    world: World, who: str, plural: str = "changerequests", *, dry_run: bool = False, **annotations: str
) -> ObjectWithEntries:
    obj = world.manifest(plural)
    obj["metadata"]["annotations"] = {
        f"lockflight.dev/{key.replace('_', '-')}": value for key, value in annotations.items()
    }
    world.send(who, "POST", f"{API}/namespaces/{world.namespace}/{plural}{'?dryRun=All' * dry_run}", obj)
    return ObjectWithEntries(plural, world.namespace, obj["metadata"]["name"], "approvals")


def planned(world: World) -> ObjectWithEntries:
    thing = create(world, "jo", creator="jo")
    world.plan(thing)
    return thing


def test_a_complete_entry_is_accepted(strict: World) -> None:
    change = planned(strict)
    sent = entry(**WHO, **SEEN)
    strict.append_entries("alice", change, sent)
    assert strict.entries(change) == [sent]


@pytest.mark.parametrize(
    ("forged", "says"),
    [
        (SEEN, "by must be your own user name, alice, not (absent)"),
        (WHO | SEEN | {"by": "bob"}, "by must be your own user name, alice, not bob"),
        (SEEN | {"by": "alice"}, "groups must be the groups you authenticated with: see kubectl auth whoami"),
        (WHO | SEEN | {"groups": ["system:masters"]}, "groups must be the groups you authenticated with"),
        (WHO | {"planDigest": digest("the plan")}, "your decision is for generation 0, but the current one is 1"),
        (WHO | {"generation": 1}, "your decision is for plan (none), but the current one is sha256:"),
    ],
)
def test_an_incomplete_or_forged_entry_is_refused(strict: World, forged: dict[str, object], says: str) -> None:
    with pytest.raises(RefusedError) as refused:
        strict.append_entries("alice", planned(strict), entry(**forged))
    assert says in refused.value.message


@pytest.mark.parametrize(
    ("sent", "command"),
    [
        (entry(), "approve {} --role cab"),
        (entry(planDigest=SEEN["planDigest"]), f"approve {{}} --role cab --plan {SEEN['planDigest']}"),
        (entry(**SEEN), f"approve {{}} --role cab --generation 1 --plan {SEEN['planDigest']}"),
        (entry(decision="Rejected"), "reject {} --role cab"),
        (entry(decision="Withdrawn"), "withdraw {} --role cab"),
        (entry(decision="Withdrawn", deferred=True), "cab defer {} --role cab --reason WHY"),
        (entry(comment="Condition: a backup"), "approve {} --role cab --condition TEXT"),
    ],
)
def test_an_entry_without_stamps_is_refused_with_the_command_that_works(
    strict: World, sent: dict[str, object], command: str
) -> None:
    change = planned(strict)
    with pytest.raises(RefusedError) as refused:
        strict.append_entries("alice", change, sent)
    assert refused.value.message.endswith(f"kubectl lockflight -n admission {command.format(change.name)}")
    assert "again" not in refused.value.message


def test_stopping_a_canary_without_stamps_is_refused_with_the_command_that_stops_it(strict: World) -> None:
    promotion = strict.planned("promotions", who="operator")
    canary = {"name": "Rollout/app", "component": "app", "state": "Paused", "role": "ops", "pause": "a-1"}
    strict.observe(promotion, phase="Deploying", canaries=[canary])
    stop = {"role": "ops", "canary": "Rollout/app", "pause": "a-1", "result": "Failed"}
    with pytest.raises(RefusedError, match=f"lockflight -n admission abort {promotion.name}$"):
        strict.append("quinn", promotion, "attestations", stop)


def test_withdrawing_a_waiver_without_stamps_is_refused_with_the_command_for_its_findings(strict: World) -> None:
    withdrawal = {"type": "image-scan", "result": "Withdrawn", "role": "test-lead", "findings": ["CVE-1", "CVE-2"]}
    with pytest.raises(RefusedError, match=r" --waive CVE-1,CVE-2 --result Withdrawn --role test-lead$"):
        strict.append("tess", SPEAKERS["evidence"].thing(strict), "evidence", withdrawal)


def test_a_missing_or_forged_creator_is_refused(strict: World) -> None:
    with pytest.raises(RefusedError, match="It was not filled in, because the webhook"):
        create(strict, "jo")
    for annotations in ({}, {"creator": "somebody"}, {"creator": "jo", "editors": "alice"}):
        with pytest.raises(RefusedError, match="annotation lockflight"):
            create(strict, "jo", **annotations)


def test_an_edit_must_name_its_editor(strict: World) -> None:
    change = planned(strict)
    with pytest.raises(RefusedError, match="it must be 'joan'"):
        strict.send("joan", "PATCH", change.path, {"spec": {"title": "b"}}, MERGE_PATCH)
    body = {"spec": {"title": "b"}, "metadata": {"annotations": {EDITORS: "joan"}}}
    strict.send("joan", "PATCH", change.path, body, MERGE_PATCH)


@pytest.mark.parametrize("forged", [{CREATOR: None}, {CREATOR: "somebody"}, {EDITORS: "alice"}])
def test_recorded_identities_cannot_be_changed(strict: World, forged: dict[str, str | None]) -> None:
    with pytest.raises(RefusedError, match="annotation lockflight"):
        strict.send("nosy", "PATCH", planned(strict).path, {"metadata": {"annotations": forged}}, MERGE_PATCH)


def test_recorded_guard_changes_cannot_be_removed_or_forged(strict: World) -> None:
    path = f"/api/v1/namespaces/{strict.target}"
    with pytest.raises(RefusedError, match="contains who changed the guard"):
        strict.send(
            "super", "PATCH", path, {"metadata": {"annotations": {"lockflight.dev/guard-changed": "jo"}}}, MERGE_PATCH
        )


def test_whoever_closes_the_guard_can_note_the_opening_but_only_as_it_was(strict: World) -> None:
    mark, changed = "lockflight.dev/break-glass", "lockflight.dev/guard-changed"
    session = {mark: "incident", f"{mark}-until": instant(minutes=5), f"{mark}-reason": "INC-1"}
    annotate(strict, "operator", {changed: None})
    annotate(strict, "incident", session)
    note = with_closed_session("", strict.send("admin", "GET", f"/api/v1/namespaces/{strict.target}")["metadata"])
    with pytest.raises(RefusedError, match="contains who changed the guard"):
        annotate(strict, "incident", dict.fromkeys(session) | {changed: note.replace("incident", "jo")})
    annotate(strict, "incident", dict.fromkeys(session) | {changed: note})
    annotate(strict, "operator", {changed: None})


def test_objects_created_by_the_operator_need_no_creator(strict: World) -> None:
    promotion = strict.planned("promotions", who="operator")
    sent = entry("qa", by="quinn", groups=["qa", "system:authenticated"], **SEEN)
    strict.append_entries("quinn", promotion, sent)
    assert strict.entries(promotion) == [sent]


@dataclass(frozen=True)
class Said:
    """A list, a user who may append to it, and the fields that clients send themselves."""

    plural: str
    field: str
    who: str
    groups: tuple[str, ...]
    entry: dict[str, object]
    maker: str = "jo"
    phase: str = ""

    def thing(self, world: World) -> ObjectWithEntries:
        """An object with that list."""
        groups = {"creator_groups": "developers\nsystem:authenticated"} if self.plural == "releases" else {}
        made = create(world, self.maker, self.plural, creator=self.maker, **groups)
        world.plan(made)
        if self.phase:
            world.observe(made, phase=self.phase)
        return replace(made, entries=self.field)

    def sent(self, **forged: object) -> dict[str, object]:
        """A complete entry, without fields that are None."""
        stamps = {"by": self.who, "groups": [*self.groups, "system:authenticated"], "generation": 1}
        seen = {"planDigest": SEEN["planDigest"]} if self.field == "approvals" else {}
        return {key: value for key, value in (self.entry | stamps | seen | forged).items() if value is not None}


LISTS = {
    "submissions": Said("changerequests", "submissions", "jo", ("developers",), {"role": "requester"}),
    "review": Said(
        "changerequests",
        "review",
        "alice",
        ("cab",),
        {"role": "cab", "outcome": "Successful", "summary": "fine"},
        phase="Review",
    ),
    "patterns": Said("standardchanges", "approvals", "alice", ("cab",), entry(), maker="gov"),
    "environments": Said("environments", "approvals", "alice", ("cab",), entry(), maker="gov"),
    "freezes": Said("freezewindows", "approvals", "bob", ("cab",), entry(), maker="alice"),
    "calendars": Said("releasecalendars", "approvals", "alice", ("cab",), entry(), maker="gov"),
}


@pytest.mark.parametrize("name", LISTS)
def test_every_list_accepts_complete_entries(strict: World, name: str) -> None:
    said = LISTS[name]
    thing = said.thing(strict)
    strict.append(said.who, thing, said.field, said.sent())
    assert strict.entries(thing) == [said.sent()]


@pytest.mark.parametrize("name", LISTS)
@pytest.mark.parametrize(
    ("forged", "says"),
    [
        ({"by": None}, "by must be your own user name"),
        ({"by": "requester"}, "by must be your own user name"),
        ({"groups": None}, "groups must be the groups you authenticated with"),
        ({"groups": ["system:masters"]}, "groups must be the groups you authenticated with"),
        ({"generation": None}, "your decision is for generation 0, but the current one is 1"),
        ({"generation": 7}, "your decision is for generation 7, but the current one is 1"),
    ],
)
def test_every_list_refuses_incomplete_or_forged_entries(
    strict: World, name: str, forged: dict[str, object], says: str
) -> None:
    said = LISTS[name]
    with pytest.raises(RefusedError) as refused:
        strict.append(said.who, said.thing(strict), said.field, said.sent(**forged))
    assert says in refused.value.message


SPEAKERS = LISTS | {
    "sign-offs": Said("promotions", "signOffs", "quinn", ("qa",), entry("qa", "Rejected")),
    "scans": Said("releases", "scanReports", "quinn", ("qa",), SCAN_REPORT),
    "evidence": Said("releases", "evidence", "quinn", ("qa",), {"type": "unit-tests", "result": "Passed"}),
}


@pytest.mark.parametrize("name", SPEAKERS)
def test_every_list_names_a_command_that_works(strict: World, name: str) -> None:
    said = SPEAKERS[name]
    with pytest.raises(RefusedError, match="This works without it") as refused:
        strict.append(said.who, said.thing(strict), said.field, said.entry)
    (command,) = commands_in(refused.value.message.partition("it: kubectl ")[2])
    assert problem_of(command) is None


@pytest.mark.parametrize("name", ["patterns", "environments", "freezes", "calendars"])
@pytest.mark.parametrize("digest_sent", [None, digest("another plan")])
def test_an_approval_of_a_rule_must_name_its_digest(strict: World, name: str, digest_sent: str | None) -> None:
    said = LISTS[name]
    with pytest.raises(RefusedError, match="your decision is for plan"):
        strict.append(said.who, said.thing(strict), said.field, said.sent(planDigest=digest_sent))


@pytest.mark.parametrize("plural", ["standardchanges", "environments", "freezewindows", "releasecalendars"])
def test_a_rule_with_a_creator_must_name_its_editors(strict: World, plural: str) -> None:
    for annotations in ({"creator": "somebody"}, {"creator": "gov", "editors": "alice"}, {"editors": "alice"}):
        with pytest.raises(RefusedError, match="annotation lockflight"):
            create(strict, "gov", plural, **annotations)
    made = create(strict, "gov", plural, creator="gov")
    with pytest.raises(RefusedError, match="it must be 'maker'"):
        strict.send("maker", "PATCH", made.path, {"spec": EDITS[plural]}, MERGE_PATCH)
    body = {"spec": EDITS[plural], "metadata": {"annotations": {EDITORS: "maker"}}}
    strict.send("maker", "PATCH", made.path, body, MERGE_PATCH)


def test_a_standard_change_must_name_its_creator(strict: World) -> None:
    with pytest.raises(RefusedError, match="annotation lockflight"):
        create(strict, "gov", "standardchanges")


@pytest.mark.parametrize("plural", ["environments", "freezewindows", "releasecalendars"])
def test_a_rule_without_a_creator_cannot_be_approved(strict: World, plural: str) -> None:
    made = create(strict, "gov", plural)
    strict.send("maker", "PATCH", made.path, {"spec": EDITS[plural]}, MERGE_PATCH)
    strict.plan(made, generation=2)
    sent = entry(**WHO, generation=2, planDigest=digest("the plan"))
    with pytest.raises(RefusedError, match="the creator of this object is unknown"):
        strict.append_entries("alice", made, sent)
    for forged in ({CREATOR: "gov"}, {EDITORS: "nosy"}):
        with pytest.raises(RefusedError, match="annotation lockflight"):
            strict.send("nosy", "PATCH", made.path, {"metadata": {"annotations": forged}}, MERGE_PATCH)


def test_a_notifier_has_the_groups_of_its_creator_or_none(strict: World) -> None:
    with pytest.raises(RefusedError, match="must contain the groups you authenticated with"):
        create(strict, "admin", "notifiers", creator_groups="cab")
    made = create(strict, "admin", "notifiers")
    forged = {"metadata": {"annotations": {"lockflight.dev/creator-groups": "cab"}}}
    with pytest.raises(RefusedError, match="must contain the groups you authenticated with"):
        strict.send("admin", "PATCH", made.path, forged, MERGE_PATCH)


HANDS_OVER = {"creator": "alice", "creator_groups": "cab\nsystem:authenticated"}


def test_a_delegation_must_name_its_creator_and_groups(strict: World) -> None:
    for annotations in ({}, {"creator": "alice"}, {**HANDS_OVER, "creator_groups": "system:masters"}):
        with pytest.raises(RefusedError, match="annotation lockflight"):
            create(strict, "alice", "delegations", **annotations)
    made = create(strict, "alice", "delegations", **HANDS_OVER)
    forged = {"metadata": {"annotations": {"lockflight.dev/creator-groups": "system:masters"}}}
    with pytest.raises(RefusedError, match="annotation lockflight"):
        strict.send("nosy", "PATCH", made.path, forged, MERGE_PATCH)


def test_a_deputys_entry_must_be_complete(strict: World) -> None:
    change = planned(strict)
    groups = ["deputies", "system:authenticated"]
    strict.append_entries("dan", change, entry(by="dan", groups=groups, onBehalfOf="alice", **SEEN))
    with pytest.raises(RefusedError, match="by must be your own user name, dan, not alice"):
        strict.append_entries("dan", change, entry(by="alice", groups=groups, onBehalfOf="alice", **SEEN))
