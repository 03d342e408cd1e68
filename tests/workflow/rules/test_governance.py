"""Rules that need approval."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import CREATOR_ANNOTATION, EDITORS_ANNOTATION
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.identities import Identities
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.handlers.controller import reconcile
from lockflight.insight.audit.rule_versions import rule_version, rules_on
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.common.digests import content_digest
from lockflight.policy.rules.approved_versions import changes_since_approval
from lockflight.workflow.audit.trail import queue_unsealed
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.keys import Key
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import approved, regions, versions
from tests.workflow.world import PRODUCTION, FakeWorld

ROOT = Options().root_namespace
BOARD = {"approvals": [{"role": "board", "count": 2}]}
BASE = ("Environment", ROOT, "base-production")
HERE = ("Environment", "payments", "production")
Place = tuple[str, str, str]


def _put(world: FakeWorld, place: Place, spec: Mapping[str, Any], by: str = "gov") -> None:
    """Create an object, or change its spec, stamped as the API server does it."""
    kind, namespace, name = place
    try:
        raw = world.cluster.raw(*place)
    except KeyError:
        metadata: dict[str, Any] = {"name": name, "namespace": namespace, "annotations": {CREATOR_ANNOTATION: by}}
        raw = {"apiVersion": "lockflight.dev/v1alpha1", "kind": kind, "metadata": metadata}
    else:
        raw["metadata"]["annotations"][EDITORS_ANNOTATION] = by
    world.cluster.put({**raw, "spec": dict(spec)})


def _decide(world: FakeWorld, place: Place, *people: str, decision: str = "Approved") -> None:
    for who in people:
        raw = world.cluster.raw(*place)
        status = raw["status"]
        bound = {"generation": raw["metadata"]["generation"], "planDigest": status["planDigest"]}
        entry = {"role": "board", "decision": decision, "by": who, **bound}
        world.cluster.put({**raw, "status": {**status, "approvals": [*status.get("approvals", ()), entry]}})


def _status(world: FakeWorld, place: Place) -> dict[str, Any]:
    status: dict[str, Any] = world.cluster.raw(*place)["status"]
    return status


def _approved(world: FakeWorld, place: Place) -> tuple[str, str, str]:
    row = next(c for c in _status(world, place)["conditions"] if c["type"] == "Approved")
    return row["status"], row["reason"], row["message"]


def _in_force(world: FakeWorld, place: Place = HERE) -> Environment:
    return Environment.model_validate(world.cluster.raw(*place))


@played_once
async def _stack(world: FakeWorld, spec: Mapping[str, Any] = PRODUCTION) -> str:
    """A promotion into production that lacks nothing but approved rules."""
    _put(world, BASE, {"tier": "Production", "governance": BOARD})
    await world.environment("production", spec)
    release = await world.release("1.0.0")
    await world.change("chg-1", release)
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.approve("chg-1")
    await world.settle()
    return promotion


async def test_an_environment_and_its_baseline_need_approval(fake: FakeWorld) -> None:
    promotion = await _stack(fake)
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"
    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"
    _decide(fake, HERE, "ann", "ben")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_one_approval_of_an_environment_counts_in_all_of_its_clusters(fake: FakeWorld) -> None:
    _put(fake, BASE, {"tier": "Production", "governance": BOARD})
    await regions(fake)
    await fake.settle()
    for place in (BASE, HERE):
        _decide(fake, place, "ann", "ben")
    await approved(fake)
    assert versions(fake) == {"eu": "1.0.0"}


async def test_status_shows_missing_approvals_and_the_command(fake: FakeWorld) -> None:
    await _stack(fake)
    for place in (BASE, HERE):
        status = _status(fake, place)
        assert status["approvalsSummary"] == "0/2 board"
        assert status["planDigest"] in status["howToApprove"]
        assert _approved(fake, place)[:2] == ("False", "RuleApprovalsMissing")
        _decide(fake, place, "ann", "ben")
    await fake.settle()
    for place in (BASE, HERE):
        assert "howToApprove" not in _status(fake, place)
        assert _approved(fake, place) == ("True", "Approved", "approved by ann, ben")


async def test_an_edit_leaves_the_approved_version_in_force_and_names_the_editor(fake: FakeWorld) -> None:
    await _stack(fake)
    for place in (BASE, HERE):
        _decide(fake, place, "ann", "ben")
    await fake.settle()
    _put(fake, HERE, {**PRODUCTION, "timeout": "11m"}, by="eve")
    await fake.settle()
    status, _, message = _approved(fake, HERE)
    assert status == "False"
    assert "edited by eve, needs 2 approvals from board" in message
    assert "until then, version 1 stays in force" in message
    again = await fake.promote("payments-1.0.0", "production", name="again")
    await fake.settle()
    assert await fake.gate(again, "Rules") == "Passed"


async def test_people_who_can_create_releases_cannot_approve_rules(fake: FakeWorld) -> None:
    fake.cluster.releasers.add("ben")
    promotion = await _stack(fake)
    for place in (BASE, HERE):
        _decide(fake, place, "ann", "ben")
    await fake.settle()
    assert (await fake.gate(promotion, "Rules"), fake.helm.calls) == ("RuleApprovalsMissing", [])
    assert "ben (board) may create releases or promotions in payments" in _approved(fake, HERE)[2]


async def test_revoked_approvals_of_rules_are_noticed_right_before_helm(fake: FakeWorld) -> None:
    promotion = await _stack(fake)
    _decide(fake, BASE, "ann", "ben")
    _decide(fake, HERE, "ann", "ben")
    fake.cluster.leavers.add("ann")
    await fake.settle()
    assert (await fake.gate(promotion, "Rules"), fake.helm.calls) == ("RuleApprovalsMissing", [])


async def test_a_recreated_environment_needs_new_approvals(fake: FakeWorld) -> None:
    promotion = await _stack(fake)
    _decide(fake, BASE, "ann", "ben")
    _decide(fake, HERE, "ann", "ben")
    await fake.delete("Environment", "production")
    await fake.environment("production", PRODUCTION)
    await fake.settle()
    assert (await fake.gate(promotion, "Rules"), fake.helm.calls) == ("RuleApprovalsMissing", [])


async def test_removing_governance_needs_its_own_approval(fake: FakeWorld) -> None:
    await _stack(fake)
    for place in (BASE, HERE):
        _decide(fake, place, "ann", "ben")
    await fake.settle()
    assert _status(fake, BASE)["governance"] == BOARD
    _put(fake, BASE, {"tier": "Production"}, by="eve")
    await fake.settle()
    assert _status(fake, BASE)["governance"] == BOARD
    assert _approved(fake, BASE)[:2] == ("False", "RuleApprovalsMissing")
    _put(fake, HERE, {**PRODUCTION, "timeout": "11m"}, by="eve")
    await fake.settle()
    assert _in_force(fake).spec.timeout is None
    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    assert "governance" not in _status(fake, BASE)
    assert _approved(fake, HERE)[:2] == ("True", "NotApplicable")
    assert (_in_force(fake).spec.timeout, _in_force(fake).status.in_force) == ("11m", None)
    assert _state_in_audit(fake, "production") == "in force"


async def test_unapproved_rules_authorize_no_change(fake: FakeWorld) -> None:
    _put(fake, BASE, {"tier": "Production", "governance": BOARD})
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()

    async def authorized() -> tuple[str, str]:
        rows = (await fake.status("ChangeRequest", "chg-1"))["conditions"]
        row = next(c for c in rows if c["type"] == "Authorized")
        return row["status"], row["reason"]

    assert await authorized() == ("False", "RuleApprovalsMissing")
    for place in (BASE, HERE):
        _decide(fake, place, "ann", "ben")
    await fake.settle()
    assert (await authorized())[0] == "True"


async def test_a_new_freeze_applies_immediately_and_its_edits_need_approval(fake: FakeWorld) -> None:
    promotion = await _stack(fake)
    place = ("FreezeWindow", ROOT, "year-end")
    spec = {"reason": "year end", "timeZone": "UTC", "start": "2020-12-18T18:00:00"}
    _put(fake, place, spec)
    await fake.settle()
    assert _approved(fake, place)[:2] == ("True", "EffectiveImmediately")
    assert _status(fake, place)["governance"] == BOARD
    for rule in (BASE, HERE):
        _decide(fake, rule, "ann", "ben")
    await fake.settle()
    assert await fake.gate(promotion, "Freeze") == "FreezeActive"
    _put(fake, place, {**spec, "lift": {"reason": "enough"}}, by="eve")
    await fake.settle()
    assert _approved(fake, place)[:2] == ("False", "RuleApprovalsMissing")
    assert (await fake.gate(promotion, "Freeze"), fake.helm.calls) == ("FreezeActive", [])
    _decide(fake, place, "ann", "ben")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_calendars_in_use_need_approval(fake: FakeWorld) -> None:
    place = ("ReleaseCalendar", "payments", "weekly")
    _put(fake, place, {"timeZone": "UTC", "sprint": {"start": "2020-01-06"}})
    promotion = await _stack(fake)
    _put(fake, HERE, {**PRODUCTION, "calendarRef": {"name": "weekly"}})
    await fake.settle()
    for rule in (BASE, HERE):
        _decide(fake, rule, "ann", "ben")
    await fake.settle()
    said = (await fake.status("Promotion", promotion))["gates"]
    rules = next(row for row in said if row["name"] == "Rules")
    assert "ReleaseCalendar payments/weekly needs 2 approvals from board" in rules["message"]
    _decide(fake, place, "ann", "ben")
    await fake.settle()
    assert _approved(fake, place)[0] == "True"
    assert await fake.gate(promotion, "Rules") == "Passed"


CALENDAR = ("ReleaseCalendar", "payments", "four-weekly")
FOUR_WEEKLY = {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-11-02"}}
A_DAY_EARLIER = {**FOUR_WEEKLY, "train": {"production": "+0bd 10:00"}}
MOVED = {"name": "2026.13", "production": "2026-12-28T10:00:00", "reason": "holidays"}


@played_once
async def _follow_approved_calendar(world: FakeWorld) -> None:
    """Production follows a calendar, and all rules are approved."""
    _put(world, BASE, {"tier": "Production", "governance": BOARD})
    _put(world, CALENDAR, FOUR_WEEKLY)
    await world.environment("production", {**PRODUCTION, "calendarRef": {"name": "four-weekly"}})
    await world.settle()
    for rule in (BASE, HERE, CALENDAR):
        _decide(world, rule, "ann", "ben")
    await world.settle()


async def _train(world: FakeWorld) -> tuple[str, str] | None:
    """The train of release 1.0.0, and its production time."""
    rows = (await world.status("Release", "payments-1.0.0")).get("trains", ())
    return next(((row["name"], row["production"]) for row in rows), None)


@pytest.mark.parametrize("promoted", [True, False])
async def test_only_an_approved_calendar_assigns_trains(fake: FakeWorld, promoted: bool) -> None:
    await _follow_approved_calendar(fake)
    _put(fake, CALENDAR, A_DAY_EARLIER, by="eve")
    await fake.settle()
    release = await fake.release("1.0.0")
    if promoted:
        await fake.promote(release, "production")
    await fake.settle()
    assert await _train(fake) == ("2026.13", "2026-12-29T08:00:00Z")


async def test_an_unapproved_calendar_does_not_move_the_train_of_a_release(fake: FakeWorld) -> None:
    await _follow_approved_calendar(fake)
    await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    assert await _train(fake) == ("2026.13", "2026-12-29T08:00:00Z")
    _put(fake, CALENDAR, {**FOUR_WEEKLY, "movedTrains": [MOVED]}, by="eve")
    await fake.settle()
    assert await _train(fake) == ("2026.13", "2026-12-29T08:00:00Z")
    _decide(fake, CALENDAR, "ann", "ben")
    await fake.settle()
    assert await _train(fake) == ("2026.13", "2026-12-28T09:00:00Z")


async def test_a_release_gets_its_train_when_an_approver_of_the_calendar_gets_the_permission(fake: FakeWorld) -> None:
    await _follow_approved_calendar(fake)
    await fake.delete("ReleaseCalendar", CALENDAR[2])
    _put(fake, CALENDAR, A_DAY_EARLIER, by="eve")
    await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    fake.cluster.leavers.add("ann")
    _decide(fake, CALENDAR, "ann", "ben")
    await fake.settle()
    assert await _train(fake) is None
    fake.cluster.leavers.remove("ann")
    await fake.advance(minutes=2)
    assert await _train(fake) == ("2026.13", "2026-12-28T09:00:00Z")


async def test_without_governance_status_says_nothing_about_approvals(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.freeze()
    _put(fake, ("ReleaseCalendar", "payments", "weekly"), {"timeZone": "UTC", "sprint": {"start": "2020-01-06"}})
    await fake.settle()
    for kind in (Environment, FreezeWindow, ReleaseCalendar):
        rules = fake.process.store.list(kind)
        assert rules
        for rule in rules:
            assert (rule.status.plan_digest, rule.status.governance) == (None, None)
            assert all(c.type != "Approved" for c in rule.status.conditions)


async def _upgrade_chart(world: FakeWorld, roots: Mapping[str, str] | None = None, **identities: object) -> None:
    """Start the operator with these values ``trustRoots`` and ``identities``."""
    world.process = world.start()
    deps = world.process.deps
    deps.options = replace(
        deps.options, persons=Persons(Identities.model_validate(identities)), trust_roots=roots or {}
    )
    await world.watch()
    world.process.listen()
    await queue_unsealed(deps, world.process.add)
    await world.settle()


def _state_in_audit(world: FakeWorld, name: str) -> str:
    records, now = world.records(), world.clock.now()
    (record,) = (r for r in rules_on(records, now) if r.spec.subject.name == name)
    return rule_version(record, records, now).state


async def test_changed_identities_close_the_gate_until_the_baseline_is_approved_again(fake: FakeWorld) -> None:
    promotion = await _stack(fake)
    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    await _upgrade_chart(fake, programs=["jenkins"])
    _decide(fake, HERE, "ann", "ben")
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"
    assert (_approved(fake, BASE)[0], _approved(fake, HERE)[0]) == ("False", "True")
    assert _state_in_audit(fake, BASE[2]) == "not approved: lacked 2 of board"
    (change,) = changes_since_approval(Environment.model_validate(fake.cluster.raw(*BASE)))
    assert str(change) == '/identities is added: {"programs": ["jenkins"]}'
    assert changes_since_approval(Environment.model_validate(fake.cluster.raw(*HERE))) == ()

    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert _state_in_audit(fake, BASE[2]) == "in force"
    assert changes_since_approval(Environment.model_validate(fake.cluster.raw(*BASE))) == ()

    await _upgrade_chart(fake)
    assert _approved(fake, BASE)[0] == "False"


async def test_renewing_a_root_is_recorded_and_voids_no_approval(fake: FakeWorld) -> None:
    identity = {"root": "github", "issuer": "https://issuer.example", "subject": "release"}
    trust = {"sigstore": {"identities": [identity]}}
    promotion = await _stack(fake, {**PRODUCTION, "entry": {**PRODUCTION.get("entry", {}), "trust": trust}})
    await _upgrade_chart(fake, {"github": "old"})
    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    for _ in range(2):
        await _upgrade_chart(fake, {"github": "new"})
    _decide(fake, HERE, "ann", "ben")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert (_state_in_audit(fake, BASE[2]), _state_in_audit(fake, "trust-roots")) == ("in force", "in force")

    await _upgrade_chart(fake)
    old, new = content_digest(b"old"), content_digest(b"new")
    records = [r for r in fake.records(AuditAction.RULES_CHANGED) if r.spec.subject.kind == "TrustRoots"]
    assert [r.spec.facts["diff"] for r in records] == [
        [{"path": "/github", "to": old}],
        [{"path": "/github", "from": old, "to": new}],
        [{"path": "/github", "from": new}],
    ]


async def test_every_version_of_the_identities_is_recorded(fake: FakeWorld) -> None:
    await _stack(fake)
    for programs in ([], ["jenkins"], ["jenkins"], ["tekton"], []):
        await _upgrade_chart(fake, programs=programs)
        assert _status(fake, HERE).get("identities", {}).get("programs", []) == programs
    records = [r for r in fake.records(AuditAction.RULES_CHANGED) if r.spec.subject.kind == "Identities"]
    assert [r.spec.facts["diff"] for r in records] == [
        [{"path": "/programs", "to": ["jenkins"]}],
        [{"path": "/programs", "from": ["jenkins"], "to": ["tekton"]}],
        [{"path": "/programs", "from": ["tekton"]}],
    ]


# While an edit waits

EDITED = {**PRODUCTION, "timeout": "11m"}
FREEZE = ("FreezeWindow", ROOT, "audit")
OPEN_ENDED = {"reason": "audit", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}


@played_once
async def _approved_stack(world: FakeWorld, spec: Mapping[str, Any] = PRODUCTION) -> str:
    """All rules are approved. Returns a promotion that lacks a change."""
    _put(world, BASE, {"tier": "Production", "governance": BOARD})
    await world.environment("production", spec)
    promotion = await world.promote(await world.release("1.0.0"), "production")
    await world.settle()
    for place in (BASE, HERE):
        await _decided(world, place, "ann", "ben")
    return promotion


async def _edit(world: FakeWorld, place: Place, spec: Mapping[str, Any], by: str = "eve") -> None:
    _put(world, place, spec, by)
    await world.settle()


async def _decided(world: FakeWorld, place: Place, *people: str, decision: str = "Approved") -> None:
    _decide(world, place, *people, decision=decision)
    await world.settle()


async def test_a_rejected_or_undone_edit_closes_nothing(fake: FakeWorld) -> None:
    promotion = await _approved_stack(fake)
    await _edit(fake, HERE, EDITED, by="ben")
    for decision in ("Approved", "Withdrawn", "Rejected"):
        await _decided(fake, HERE, "ann", decision=decision)
        assert (await fake.gate(promotion, "Rules"), _in_force(fake).spec.timeout) == ("Passed", None)
    await _edit(fake, HERE, PRODUCTION)
    assert await fake.gate(promotion, "Rules") == "Passed"
    assert _approved(fake, HERE) == ("True", "Approved", "approved by ann, ben")
    assert _state_in_audit(fake, "production") == "in force"


async def test_nobody_is_asked_to_approve_a_rejected_edit(fake: FakeWorld) -> None:
    promotion = await _approved_stack(fake)
    await _edit(fake, HERE, EDITED)
    await _decided(fake, HERE, "ann", decision="Rejected")
    # Now the version in force lacks an approval, too.
    await _edit(fake, BASE, {"tier": "Production", "governance": {"approvals": [{"role": "board", "count": 3}]}})
    await _decided(fake, BASE, "ann", "ben", "cyd")
    steps = (await fake.status("Promotion", promotion))["nextSteps"]
    assert [each["what"] for each in steps if each.get("gate") == "Rules"] == [
        "edit the rejected rule, so that it can be approved"
    ]
    assert await fake.gate(promotion, "Rules") == "RulesRejected"
    await _edit(fake, HERE, PRODUCTION)
    await _decided(fake, HERE, "ann", "ben", "cyd")
    assert await fake.gate(promotion, "Rules") == "Passed"


@pytest.mark.parametrize("decision", ["Withdrawn", "Rejected"])
@pytest.mark.parametrize("earlier_edits", [(), (EDITED, PRODUCTION)])
async def test_no_edit_removes_a_no_to_the_version_in_force(
    fake: FakeWorld, decision: str, earlier_edits: tuple[Mapping[str, Any], ...]
) -> None:
    promotion = await _approved_stack(fake)
    for spec in earlier_edits:
        await _edit(fake, HERE, spec)
    await _decided(fake, HERE, "ann", decision=decision)
    for spec in (EDITED, PRODUCTION):
        await _edit(fake, HERE, spec)
        assert await fake.gate(promotion, "Rules") != "Passed"
        assert "no release may enter" in _approved(fake, HERE)[2]
    assert _status(fake, HERE)["howToApprove"]
    await _decided(fake, HERE, "ann", "ben")
    assert await fake.gate(promotion, "Rules") == "Passed"


@pytest.mark.parametrize("hold", [{"hold": {"reason": "x"}}, {"applications": {"payments": {"hold": {"reason": "x"}}}}])
async def test_a_hold_counts_at_once_and_an_approved_one_ends_only_with_approval(
    fake: FakeWorld, hold: Mapping[str, Any]
) -> None:
    promotion = await _approved_stack(fake)
    await _edit(fake, HERE, {**PRODUCTION, **hold})
    assert (await fake.gate(promotion, "Hold")).endswith("Held")
    assert await fake.gate(promotion, "Rules") == "Passed"
    await _decided(fake, HERE, "ann", "ben")
    await _edit(fake, HERE, PRODUCTION)
    assert (await fake.gate(promotion, "Hold")).endswith("Held")


async def test_an_edit_revokes_access_at_once_and_grants_none(fake: FakeWorld) -> None:
    def viewers(*names: str) -> dict[str, Any]:
        return {**PRODUCTION, "access": [{"level": "View", "subjects": [{"kind": "Group", "name": n} for n in names]}]}

    await _approved_stack(fake, viewers("support", "vendor"))
    await _edit(fake, HERE, viewers("support", "everyone"))
    bound = {subject["name"] for each in fake.cluster.rbacs.values() for subject in each.get("subjects", ())}
    assert bound == {"support"}


async def test_an_edit_needs_the_approvals_that_it_removes(fake: FakeWorld) -> None:
    await _approved_stack(fake, {**PRODUCTION, "governance": {"approvals": [{"role": "board", "count": 3}]}})
    await _decided(fake, HERE, "cyd")
    await _edit(fake, HERE, EDITED)
    await _decided(fake, HERE, "ann", "ben")
    assert _in_force(fake).spec.timeout is None
    await _decided(fake, HERE, "cyd")
    assert _in_force(fake).spec.timeout == "11m"


async def test_an_edit_that_would_close_the_environment_does_not_take_effect(fake: FakeWorld) -> None:
    await _follow_approved_calendar(fake)
    await _edit(fake, HERE, {**PRODUCTION, "calendarRef": {"name": "typo"}})
    await _edit(fake, CALENDAR, {**FOUR_WEEKLY, "timeZone": "Europe/Typo"})
    for place in (HERE, CALENDAR):
        await _decided(fake, place, "ann", "ben")
        assert _approved(fake, place)[:2] == ("False", "EditInvalid")
        assert _status(fake, place)["inForce"]["generation"] == 1
    assert _status(fake, CALENDAR)["inUse"]


async def test_a_calendar_that_was_approved_for_a_weaker_tier_does_not_open_production(fake: FakeWorld) -> None:
    _put(fake, ("Environment", ROOT, "base-uat"), {"tier": "UAT", "governance": {"approvals": [{"role": "board"}]}})
    await fake.environment("uat", {"tier": "UAT"})
    await _edit(fake, CALENDAR, FOUR_WEEKLY)
    await _decided(fake, CALENDAR, "ann")
    assert _status(fake, CALENDAR)["inForce"]["approvals"] == [0]
    spec = {**PRODUCTION, "promotesFrom": ["uat"], "calendarRef": {"name": CALENDAR[2]}}
    promotion = await _approved_stack(fake, spec)
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"
    await _decided(fake, CALENDAR, "ben")
    assert await fake.gate(promotion, "Rules") == "Passed"
    await _edit(fake, CALENDAR, A_DAY_EARLIER)
    await _decided(fake, CALENDAR, "ann")
    assert _status(fake, CALENDAR)["inForce"]["generation"] == 1


async def test_whoever_releases_in_a_stack_puts_no_baseline_in_force(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await _approved_stack(fake)
    may = fake.process.deps.hub.may

    async def ben_releases_in_payments(user: str, *question: Any, **options: Any) -> bool:
        return (user == "ben" and question[3:5] == ("releases", "payments")) or await may(user, *question, **options)

    monkeypatch.setattr(fake.process.deps.hub, "may", ben_releases_in_payments)
    await _edit(fake, BASE, {"tier": "Production"})
    await _decided(fake, BASE, "ann", "ben")
    assert "ben (board) may create releases or promotions in payments" in _approved(fake, BASE)[2]
    assert _in_force(fake, BASE).spec.governance is not None


async def test_another_upstream_environment_counts_once_it_is_approved(fake: FakeWorld) -> None:
    await fake.environment("uat", {"tier": "UAT"})
    promotion = await _approved_stack(fake, {**PRODUCTION, "promotesFrom": None})
    await fake.environment("training", {"tier": "UAT"})
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "Passed"
    assert _status(fake, HERE)["inForce"]["promotesFrom"] == ["uat"]
    await _decided(fake, HERE, "ann", "ben")
    assert _status(fake, HERE)["inForce"]["promotesFrom"] == ["training", "uat"]
    await fake.delete("Environment", "uat")
    await fake.environment("uat", {"tier": "Local"})
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"


@pytest.mark.parametrize("limit", [{"end": "2020-02-01T00:00:00"}, {"environments": {"tiers": ["UAT"]}}])
async def test_a_wider_freeze_counts_at_once_and_a_narrower_one_waits(fake: FakeWorld, limit: dict[str, Any]) -> None:
    promotion = await _approved_stack(fake)
    await _edit(fake, FREEZE, OPEN_ENDED | limit)
    await _edit(fake, FREEZE, OPEN_ENDED)
    assert (await fake.gate(promotion, "Freeze"), _status(fake, FREEZE)["phase"]) == ("FreezeActive", "Active")
    await _decided(fake, FREEZE, "ann", decision="Rejected")
    assert [await fake.gate(promotion, name) for name in ("Freeze", "Rules")] == ["Passed", "Passed"]

    await _edit(fake, FREEZE, {**OPEN_ENDED, "reason": "after all"})
    await _decided(fake, FREEZE, "ann", "ben")
    await _edit(fake, FREEZE, OPEN_ENDED | limit)
    assert (await fake.gate(promotion, "Freeze"), _status(fake, FREEZE)["phase"]) == ("FreezeActive", "Active")
    await _decided(fake, FREEZE, "ann", "ben")
    assert await fake.gate(promotion, "Freeze") == "Passed"


@pytest.mark.parametrize("keeps_override", [True, False])
async def test_a_lift_needs_those_who_can_override_the_freeze(fake: FakeWorld, keeps_override: bool) -> None:
    promotion = await _approved_stack(fake)
    guarded = {**OPEN_ENDED, "override": {"approvals": [{"role": "board", "count": 3}]}}
    await _edit(fake, FREEZE, guarded)
    await _edit(fake, FREEZE, {**(guarded if keeps_override else OPEN_ENDED), "lift": {"reason": "done"}})
    await _decided(fake, FREEZE, "ann", "ben")
    assert await fake.gate(promotion, "Freeze") == "FreezeActive"
    await _decided(fake, FREEZE, "cyd")
    assert (await fake.gate(promotion, "Freeze"), _status(fake, FREEZE)["phase"]) == ("Passed", "Lifted")


@pytest.mark.parametrize(
    ("cause", "reason"), [("edit", "RuleApprovalsMissing"), ("leaver", "RuleApprovalsMissing"), ("", "Passed")]
)
async def test_an_upgrade_leaves_the_gate_as_it_was(fake: FakeWorld, cause: str, reason: str) -> None:
    promotion = await _approved_stack(fake)
    if cause == "edit":
        await _edit(fake, HERE, EDITED)
    elif cause == "leaver":
        fake.cluster.leavers.add("ann")
    records = len(fake.records())
    for raw in (fake.cluster.raw(*place) for place in (BASE, HERE)):
        del raw["status"]["inForce"]
        fake.cluster.put(raw)
    await _upgrade_chart(fake)
    assert (await fake.gate(promotion, "Rules"), len(fake.records())) == (reason, records)
    assert ("inForce" in _status(fake, HERE)) is (reason == "Passed")


async def test_a_rule_is_read_as_approved_and_dumped_as_stored(fake: FakeWorld) -> None:
    values = {"account": 2**60, "removed": None}
    await _approved_stack(fake, {**PRODUCTION, "values": values})
    await _edit(fake, HERE, EDITED)
    assert _in_force(fake).spec.values == values
    assert _in_force(fake).dump()["spec"]["timeout"] == "11m"


async def test_an_unreadable_baseline_puts_no_edit_in_force(fake: FakeWorld) -> None:
    await _approved_stack(fake)
    await _edit(fake, FREEZE, OPEN_ENDED)
    await _edit(fake, FREEZE, {**OPEN_ENDED, "lift": {"reason": "done"}})
    await _edit(fake, HERE, EDITED)
    fake.process.store.put_broken(Key(*BASE), "it is nested too deeply", status=None)
    for place in (FREEZE, HERE):
        await reconcile(fake.process.deps, Key(*place))
        assert _status(fake, place)["inForce"]["generation"] == 1
    assert _status(fake, FREEZE)["governance"] == BOARD


async def test_nothing_starts_before_the_last_approval_of_an_edit_is_counted(fake: FakeWorld) -> None:
    promotion = await _approved_stack(fake)
    await fake.change("chg-1", "payments-1.0.0")
    await _edit(fake, HERE, {**PRODUCTION, "entry": {"evidence": ["pentest"]}})
    _decide(fake, HERE, "ann", "ben")
    await fake.approve("chg-1")
    await fake.watch()
    for key in (Key("ChangeRequest", "payments", "chg-1"), Key("Promotion", "payments", promotion)):
        await reconcile(fake.process.deps, key)
    assert "execution" not in await fake.status("Promotion", promotion)
    await fake.settle()
    assert [await fake.gate(promotion, name) for name in ("Rules", "Evidence")] == ["Passed", "EvidenceMissing"]


async def test_approvals_of_an_edit_that_do_not_count_hold_nothing_up(fake: FakeWorld) -> None:
    promotion = await _approved_stack(fake)
    await _edit(fake, HERE, EDITED)
    _decide(fake, HERE, "ann", "eve")
    await fake.watch()
    await reconcile(fake.process.deps, Key("Promotion", "payments", promotion))
    await fake.settle()
    assert (await fake.gate(promotion, "Rules"), _in_force(fake).spec.timeout) == ("Passed", None)


@pytest.mark.parametrize(("level", "left"), [("View", "view"), ("Edit", "operate")])
async def test_an_edit_of_a_level_leaves_the_access_that_both_versions_give(
    fake: FakeWorld, level: str, left: str
) -> None:
    def uat(level: str) -> dict[str, Any]:
        return {"tier": "UAT", "access": [{"level": level, "subjects": [{"kind": "Group", "name": "support"}]}]}

    baseline, own = ("Environment", ROOT, "base-uat"), ("Environment", "payments", "uat")
    await fake.environment("uat", uat("Operate"))
    await _edit(fake, baseline, {"tier": "UAT", "governance": BOARD})
    for place in (baseline, own):
        await _decided(fake, place, "ann", "ben")
    await _edit(fake, own, uat(level))
    roles = [each["roleRef"]["name"] for each in fake.cluster.rbacs.values() if each.get("subjects")]
    assert roles == [f"lockflight-access-{left}"]


async def test_an_environment_in_between_counts_once_the_new_path_is_approved(fake: FakeWorld) -> None:
    await fake.environment("test", {"tier": "Integration", "entry": {"evidence": []}})
    promotion = await _approved_stack(fake, {**PRODUCTION, "promotesFrom": None})
    await fake.advance(minutes=1)
    await fake.environment("uat", {"tier": "UAT"})
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "Passed"
    assert _status(fake, HERE)["inForce"]["promotesFrom"] == ["test"]
    assert _status(fake, HERE)["howToApprove"]
    await _decided(fake, HERE, "ann", "ben")
    assert _status(fake, HERE)["inForce"]["promotesFrom"] == ["uat"]


async def test_an_upstream_environment_that_returns_in_a_lower_tier_shortens_no_path(fake: FakeWorld) -> None:
    await fake.environment("test", {"tier": "SystemTest"})
    await fake.environment("uat", {"tier": "UAT"})
    promotion = await _approved_stack(fake, {**PRODUCTION, "promotesFrom": None})
    await fake.advance(minutes=1)
    await fake.delete("Environment", "uat")
    await fake.environment("uat", {"tier": "Integration"})
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"


@pytest.mark.parametrize(("is_new", "reason"), [(True, "Passed"), (False, "EnvironmentInvalid")])
async def test_an_edit_of_the_path_excuses_only_a_new_tier(fake: FakeWorld, is_new: bool, reason: str) -> None:
    if not is_new:
        await fake.environment("uat", {"tier": "UAT"})
    promotion = await _approved_stack(fake)
    await fake.advance(minutes=1)
    if is_new:
        await fake.environment("uat", {"tier": "UAT"})
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "EnvironmentInvalid"
    await _edit(fake, HERE, {**PRODUCTION, "promotesFrom": ["uat"]})
    assert await fake.gate(promotion, "Rules") == reason
