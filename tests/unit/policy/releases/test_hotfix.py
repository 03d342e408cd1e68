"""A release counts as a hotfix only if a change confirms it. Only then, calendar and freezes exempt it."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import condition
from lockflight.api.environment import TargetStatus
from lockflight.api.fixes import UndoneFix
from lockflight.api.promotion import Outcome, Phase
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.approvals.asked import asked_to_accept
from lockflight.policy.gates import evaluate_all
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.queue import superseded_by
from lockflight.policy.releases.base_release import wrong_base
from lockflight.policy.releases.fixes.undoing import Build
from lockflight.policy.releases.routes.hotfix import counts_as_hotfix
from lockflight.policy.releases.routes.route import route_of
from tests.exploring import examples
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    ONE_HOUR_AGO,
    altered,
    approval,
    calendar,
    change,
    deployment_record,
    digest,
    environment,
    freeze,
    hours,
    promotion,
    release,
    revision,
    verdict,
    world,
)

SPARING = {"hotfix": {"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}]}}
ROLES = {"hotfix": {"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}, {"role": "hotfix-board"}]}}
BASE = release("2.3.1", passed=(deployment_record("production", "payments-2.3.1"),))
NEXT = release("2.4.0", passed=(deployment_record("system-test", "payments-2.4.0"),))
DEFECT = {"defect": "PAY-12"}


def made(
    version: str = "2.3.2", based_on: str = "payments-2.3.1", passed: tuple[DeploymentRecord, ...] = ()
) -> Release:
    return release(version, passed=passed, type="Hotfix", basedOn={"name": based_on})


def says(*, name: str = "chg-7", **given: Any) -> ChangeRequest:
    """A change that says hotfix, with one approval of the board."""
    full = {"approvals": (approval("alice@example"), approval("bob@example")), "hotfix": DEFECT, **given}
    return change(name, release_name="payments-2.3.2", **full)


def entering(where: str = "uat", *changes: ChangeRequest, **given: Any) -> PartialInput:
    """A hotfix of 2.3.1, which production runs, on its way."""
    fix = given.pop("release", made())
    target = next(e for e in FIVE if e.metadata.name == where)
    said = changes or (says(),)
    full: dict[str, Any] = {
        "environment": target,
        "release": fix,
        "promotion": promotion(to=where, release_name=fix.metadata.name),
        "calendar": calendar(**SPARING),
        "changes": said if where == "production" else (),
        "route_changes": said,
        "revisions": (revision(version="2.3.1"),),
        "releases_by_name": {r.metadata.name: r for r in (BASE, NEXT, fix)},
        **given,
    }
    return world(**full)


def test_an_approved_change_confirms_a_hotfix() -> None:
    found = route_of(entering(), NOW)
    assert found.is_confirmed_hotfix
    assert "chg-7 (PAY-12), approved by alice@example, bob@example" in found.authority
    assert found.until is not None


@pytest.mark.parametrize(
    ("spoilt", "why"),
    [
        ({"route_changes": ()}, "no open change confirms"),
        ({"route_changes": (says(hotfix=None),)}, "does not confirm it"),
        ({"route_changes": (says(approvals=()),)}, "needs 1 approval from cab"),
        ({"route_changes": (says(approvals=(approval("jo@example"),)),)}, "needs 1 approval from cab"),
        ({"route_changes": (says(approvals=(approval("eve@example", role="qa"),)),)}, "needs 1 approval from cab"),
        (
            {"route_changes": (says(approvals=(approval("alice@example", decision="Rejected"),)),)},
            "rejected by alice@example",
        ),
        ({"route_changes": (says(approvals=(approval("alice@example", generation=0),)),)}, "needs 1 approval"),
        (
            {"route_changes": (says(approvals=(approval("alice@example", plan_digest=digest("x")),)),)},
            "needs 1 approval",
        ),
        ({"route_changes": (says(seen=NOW - hours(169)),)}, "needs 1 approval"),
        ({"route_changes": (says(phase=ChangePhase.CANCELED),)}, "has ended or is on hold"),
        ({"route_changes": (says(cancel={"reason": "no longer needed"}),)}, "has ended or is on hold"),
        ({"route_changes": (says(hold={"reason": "wait"}),)}, "has ended or is on hold"),
        ({"route_changes": (says(creator=None),)}, "no person has submitted change"),
        ({"route_changes": (says(creator="system:serviceaccount:argo:cd"),)}, "no person has submitted change"),
        ({"route_changes": (change(hotfix=DEFECT),)}, "is for another release"),
        ({"calendar": None}, "has no hotfix rules"),
        ({"calendar": calendar()}, "has no hotfix rules"),
        ({"calendar": calendar(**ROLES)}, "needs 1 approval from hotfix-board"),
        ({"releases_by_name": {"payments-2.3.2": made()}}, "release payments-2.3.1 of payments does not exist"),
        ({"release": made(based_on="payments-2.4.0")}, "version 2.3.2 is not higher than 2.4.0"),
        (
            {"releases_by_name": {r.metadata.name: r for r in (release("2.3.1"), made())}},
            "payments-2.3.1, but production does not run it",
        ),
        ({"environments": ()}, "but production does not run it"),
    ],
)
def test_an_unconfirmed_release_is_not_a_hotfix(spoilt: dict[str, Any], why: str) -> None:
    found = route_of(entering(**spoilt), NOW)
    assert not found.is_confirmed_hotfix
    assert why in (found.request.problem if found.request else found.authority)


@pytest.mark.parametrize("kind", [None, "Scheduled", "Config"])
def test_only_releases_of_type_hotfix_can_be_hotfixes(kind: str | None) -> None:
    fix = made().model_copy(update={"spec": made().spec.model_copy(update={"type": kind})})
    assert not counts_as_hotfix(entering(release=fix), NOW)


def test_in_production_only_the_change_of_the_promotion_confirms_it() -> None:
    own = change(release_name="payments-2.3.2")
    assert counts_as_hotfix(entering("production", says()), NOW)
    assert not counts_as_hotfix(entering("production", own, route_changes=(own, says())), NOW)


@pytest.mark.parametrize(
    ("spoilt", "counts"),
    [
        ({}, True),
        ({"approved": False}, False),
        ({"generation": 2}, False),
        ({"unseen": True}, False),
        ({"environments": ["uat"]}, False),
        ({"hold": {"reason": "wait"}}, False),
    ],
)
def test_an_approved_emergency_for_production_confirms_a_hotfix(spoilt: dict[str, Any], counts: bool) -> None:
    spoilt = dict(spoilt)
    approved, unseen = spoilt.pop("approved", True), spoilt.pop("unseen", False)
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": ONE_HOUR_AGO}
    emergency = says(hotfix=None, type="Emergency", incident=incident, **spoilt)
    said = condition(reasons.APPROVED, approved, "Approved", "", generation=1, now=NOW)
    update = {"conditions": (said,), **({"observed": ()} if unseen else {})}
    emergency = emergency.model_copy(update={"status": emergency.status.model_copy(update=update)})
    assert counts_as_hotfix(entering(route_changes=(emergency,), calendar=None), NOW) is counts


def test_a_hotfix_can_skip_the_tiers_that_the_calendar_lists() -> None:
    found = verdict(reasons.ORDER, entering())
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.NO_UPSTREAM)
    assert "skipped system-test, integration as a hotfix: change chg-7" in found.message


def test_listed_tiers_are_skipped() -> None:
    rule = {"hotfix": {**SPARING["hotfix"], "tiers": ["SystemTest", "UAT", "Production"]}}
    assert not verdict(reasons.ORDER, entering(calendar=calendar(**rule))).open
    there = made(passed=(deployment_record("system-test", "payments-2.3.2"),))
    assert verdict(reasons.ORDER, entering(calendar=calendar(**rule), release=there)).open


def test_only_environments_upstream_can_be_skipped() -> None:
    """Integration is asked for where SystemTest alone is left out."""
    rule = {"hotfix": {**SPARING["hotfix"], "tiers": ["Integration", "UAT", "Production"]}}
    assert not verdict(reasons.ORDER, entering(calendar=calendar(**rule))).open
    there = made(passed=(deployment_record("integration", "payments-2.3.2"),))
    assert verdict(reasons.ORDER, entering(calendar=calendar(**rule), release=there)).open


def test_the_last_environment_before_production_is_never_skipped() -> None:
    """Not even where a calendar of a hostile stack leaves its tier out."""
    rule = {"hotfix": {**SPARING["hotfix"], "tiers": ["SystemTest", "Production"]}}
    found = verdict(reasons.ORDER, entering("production", calendar=calendar(**rule)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_NOT_PASSED)


def test_a_hotfix_enters_production_from_the_last_environment() -> None:
    there = made(passed=(deployment_record("uat", "payments-2.3.2"),))
    assert verdict(reasons.ORDER, entering("production", release=there)).open


def test_a_hotfix_without_its_change_must_pass_every_environment() -> None:
    """The hotfix change is canceled and a plain one approved: it is a release that never was in SystemTest."""
    there = made(passed=(deployment_record("uat", "payments-2.3.2"),))
    plain = change("chg-8", release_name="payments-2.3.2")
    found = verdict(reasons.ORDER, entering("production", plain, release=there))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_NOT_PASSED)
    assert "has not been deployed to system-test yet" in found.message
    assert "not exempt as a hotfix: change chg-8 does not confirm it" in found.message
    climbed = tuple(deployment_record(name, "payments-2.3.2") for name in ("integration", "system-test", "uat"))
    assert verdict(reasons.ORDER, entering("production", plain, release=made(passed=climbed))).open


def test_the_calendar_of_production_decides_about_production() -> None:
    there = made(passed=(deployment_record("uat", "payments-2.3.2"),))
    rule = {"hotfix": {**SPARING["hotfix"], "tiers": ["SystemTest", "UAT", "Production"]}}
    assert not verdict(reasons.ORDER, entering("production", release=there, calendar=calendar(**rule))).open


def test_a_hotfix_waits_for_no_train() -> None:
    found = verdict(reasons.CADENCE, in_uat())
    assert found.open
    assert "calendar payments/four-weekly exempts hotfixes from trains: change chg-7" in found.message


def in_uat(**given: Any) -> PartialInput:
    return following("uat", **given)


def following(where: str, *changes: ChangeRequest, **given: Any) -> PartialInput:
    """The environment uses the calendar, and the hotfix passed all required environments."""
    gate_input = entering(where, *changes, **given)
    assert gate_input.effective is not None
    spec = environment(where, gate_input.effective.spec.tier.value, calendarRef={"name": "four-weekly"}).spec
    wanted = {"calendar_ref": spec.calendar_ref}
    return replace(
        gate_input,
        effective=replace(gate_input.effective, spec=gate_input.effective.spec.model_copy(update=wanted)),
    )


def test_an_unconfirmed_hotfix_waits_for_its_train() -> None:
    found = verdict(reasons.CADENCE, in_uat(route_changes=()))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.TRAIN_NOT_DUE)
    assert "not exempt as a hotfix: no open change confirms" in found.message


@pytest.mark.parametrize(("exempt", "open_"), [({"hotfixes": True}, True), ({"hotfixes": False}, False), ({}, False)])
def test_the_freeze_decides_whether_hotfixes_are_exempt(exempt: dict[str, Any], open_: bool) -> None:
    frozen = (freeze(exempt=exempt),)
    assert verdict(reasons.FREEZE, entering("production", freezes=frozen)).open is open_
    plain = change("chg-8", release_name="payments-2.3.2")
    assert not verdict(reasons.FREEZE, entering("production", plain, freezes=frozen)).open


def test_below_production_a_hotfix_replaces_a_higher_version() -> None:
    higher = (revision(version="2.4.0"),)
    assert verdict(reasons.VERSION, entering(revisions=higher)).open
    found = verdict(reasons.VERSION, entering(revisions=higher, route_changes=()))
    assert (found.outcome, found.reason) == (Outcome.WAITING, "NotAHotfix")


@pytest.mark.parametrize(
    ("runs", "reason"),
    [
        (("2.3.1",), reasons.PASSED),
        (("2.3.2",), reasons.PASSED),
        (("2.3.1", "2.3.2"), reasons.PASSED),
        (("2.4.0",), reasons.BASE_NOT_RUNNING),
        (("2.3.0",), reasons.BASE_NOT_RUNNING),
        (("2.3.1", "2.3.0"), reasons.BASE_NOT_RUNNING),
        ((), reasons.BASE_NOT_RUNNING),
    ],
)
def test_a_hotfix_must_be_based_on_the_running_release(runs: tuple[str, ...], reason: str) -> None:
    rows = tuple(revision(version=v, helm_release=f"payments-{n}") for n, v in enumerate(runs))
    assert verdict(reasons.VERSION, entering("production", revisions=rows)).reason == reason


def test_without_helms_storage_the_status_says_what_runs() -> None:
    """Such as for a pipeline that waits for the change, or a freeze that cancels what runs."""
    unseen: dict[str, Any] = {"revisions": (), "plan": None}
    assert counts_as_hotfix(entering("production", **unseen), NOW)
    gone = {r.metadata.name: r for r in (release("2.3.1"), made())}
    assert not counts_as_hotfix(entering("production", **unseen, releases_by_name=gone), NOW)
    running = promotion(release_name="payments-2.3.2", phase=Phase.DEPLOYING, started=NOW)
    assert counts_as_hotfix(entering("production", **unseen, releases_by_name=gone, promotion=running), NOW)


def test_the_base_of_a_hotfix_must_exist() -> None:
    lonely = {"payments-2.3.2": made()}
    found = verdict(reasons.VERSION, entering("production", releases_by_name=lonely))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.BASE_MISSING)


def later(**spec: Any) -> PartialInput:
    """Release 2.4.0 for production, which runs the hotfix."""
    fix, config = made(), release("2.3.2+cfg.1", type="Config", basedOn={"name": "payments-2.3.2"})
    second = release("2.3.3", type="Hotfix", basedOn={"name": "payments-2.3.2"})
    runs = spec.pop("runs", "2.3.2")
    mine = release("2.4.0", **spec)
    return world(
        release=mine,
        revisions=(revision(version=runs.replace("+", "_"), release_digest=digest(f"payments-{runs}")[7:47]),),
        releases_by_name={r.metadata.name: r for r in (BASE, fix, config, second, mine)},
    )


@pytest.mark.parametrize(
    ("spec", "open_"),
    [
        ({}, False),
        ({"includes": ["payments-2.3.9"]}, False),
        ({"includes": ["payments-2.3.2"]}, True),
        ({"includes": ["payments-2.3.3"]}, True),
        ({"runs": "2.3.2+cfg.1"}, False),
        ({"runs": "2.3.2+cfg.1", "includes": ["payments-2.3.2"]}, True),
        ({"runs": "2.3.1"}, True),
    ],
)
def test_a_later_release_must_include_the_running_hotfix(spec: dict[str, Any], open_: bool) -> None:
    found = verdict(reasons.VERSION, later(**spec))
    assert found.open is open_
    if not open_:
        assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.HOTFIX_NOT_INCLUDED)
        create = (
            "lockflight -n payments release create --application payments --version VERSION --chart CHART --from-git"
        )
        assert f"{create} --includes payments-2.3.2" in found.with_command


def test_a_release_of_the_same_content_does_not_hide_the_hotfix() -> None:
    """Whatever it is called, and whatever its type."""
    s = later()
    for version in ("2.3.2", "2.3.9"):
        twin = release(version)
        twin = twin.model_copy(update={"status": twin.status.model_copy(update={"digest": digest("payments-2.3.2")})})
        assert (
            verdict(reasons.VERSION, altered(s, running_releases=(*s.observed.running_releases, twin))).reason
            == reasons.HOTFIX_NOT_INCLUDED
        )
        assert (
            verdict(reasons.VERSION, altered(s, running_releases=(twin, *s.observed.running_releases))).reason
            == reasons.HOTFIX_NOT_INCLUDED
        )


def test_a_running_version_without_a_release_closes_the_gate() -> None:
    found = verdict(reasons.VERSION, world(running_releases=()))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)


def test_hotfix_approvals_are_needed_in_addition() -> None:
    there = made(passed=(deployment_record("uat", "payments-2.3.2"),))
    asked = entering("production", release=there, calendar=calendar(**ROLES))
    found = verdict(reasons.CHANGE_CONTROL, asked)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.APPROVALS_MISSING)
    assert "hotfix-board" in found.message


def test_a_standard_change_needs_a_window_instead_of_a_train() -> None:
    standard = change(type="Standard", standardChangeRef={"name": "patch"}, approvals=())
    plain = following("production", standard, release=release(), promotion=promotion())
    assert not verdict(reasons.CADENCE, plain).open
    assert plain.effective is not None
    control = environment(
        changeControl={"standard": {"catalog": [{"role": "cab"}]}, "normal": {"approvals": [{"role": "cab"}]}}
    ).spec.change_control
    spec = plain.effective.spec.model_copy(update={"change_control": control})
    judged = replace(plain, effective=replace(plain.effective, spec=spec))
    assert verdict(reasons.CADENCE, judged).outcome is Outcome.NOT_APPLICABLE


def test_only_the_same_type_supersedes() -> None:
    newer = promotion("newer", release_name="payments-2.4.0", to="uat", gates=dict.fromkeys(("Order",), Outcome.PASSED))
    assert superseded_by(entering(route_changes=(), other_promotions=(newer,))) is None
    mine = entering(release=release("2.3.9"), route_changes=(), other_promotions=(newer,))
    assert superseded_by(mine) is newer


def test_a_hotfix_with_its_own_change_is_never_superseded() -> None:
    second = release("2.3.3", type="Hotfix", basedOn={"name": "payments-2.3.1"})
    newer = promotion("newer", release_name="payments-2.3.3", to="uat", gates=dict.fromkeys(("Order",), Outcome.PASSED))
    known = {r.metadata.name: r for r in (BASE, second, made())}
    assert superseded_by(entering(other_promotions=(newer,), releases_by_name=known)) is None
    assert superseded_by(entering(other_promotions=(newer,), releases_by_name=known, route_changes=())) is newer


NAMES = tuple(f"r{n}" for n in range(6))


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["Scheduled", "Hotfix", "Config"]),
            st.sampled_from((None, *NAMES)),
            st.lists(st.sampled_from(NAMES), max_size=3, unique=True),
        ),
        min_size=6,
        max_size=6,
    )
)
def test_included_hotfixes_are_followed_even_with_a_cycle(rows: list[tuple[str, str | None, list[str]]]) -> None:
    known = {}
    for name, (kind, base, includes) in zip(NAMES, rows, strict=True):
        one = release("1.0.0", type=kind, basedOn={"name": base} if base else None, includes=includes)
        known[name] = one.model_copy(update={"metadata": one.metadata.model_copy(update={"name": name})})
    edges = {n: {*known[n].spec.includes, *((b.name,) if (b := known[n].spec.based_on) else ())} for n in NAMES}
    reach = {n: {n} for n in NAMES}
    for _ in NAMES:
        reach = {n: reach[n].union(*(reach[m] for m in edges[n])) for n in NAMES}
    for one in known.values():
        assert Build(one, known).origin in known.values()
        assert {n for n in NAMES if n in Build(one, known).names} == reach[one.metadata.name]


TIERS = ("Integration", "SystemTest", "UAT", "Production")
WAY = ("integration", "system-test", "uat", "production")


@examples(50)
@given(
    where=st.sampled_from(("system-test", "uat", "production")),
    tiers=st.sets(st.sampled_from(TIERS), min_size=2),
    been=st.sets(st.sampled_from(WAY[:3])),
    said=st.booleans(),
    kind=st.sampled_from(("Scheduled", "Hotfix")),
)
def test_only_a_confirmed_hotfix_skips_environments(
    where: str, tiers: set[str], been: set[str], said: bool, kind: str
) -> None:
    """Compare with a simple implementation: all previous environments are passed, or belong to a tier that may be
    skipped.
    """
    rows = tuple(deployment_record(name, "payments-2.3.2") for name in been)
    fix = release("2.3.2", passed=rows, type=kind, basedOn={"name": "payments-2.3.1"} if kind == "Hotfix" else None)
    rule = {"hotfix": {"tiers": sorted(tiers), "approvals": [{"role": "cab"}]}}
    plain = change("chg-8", release_name="payments-2.3.2")
    s = entering(where, says() if said else plain, release=fix, calendar=calendar(**rule))
    index = WAY.index(where)
    if kind == "Scheduled":
        wanted = {WAY[index - 1]}
    else:
        path = tiers if said and TIERS[index] in tiers else set(TIERS)
        wanted = {name for name, tier in zip(WAY[:index], TIERS, strict=False) if tier in path}
        wanted |= {"uat"} if where == "production" else set()
    open_ = next(v.verdict.open for v in evaluate_all(s, NOW) if v.gate == reasons.ORDER)
    assert open_ is (wanted <= been)


def test_a_hotfix_needs_a_base() -> None:
    assert wrong_base(entering(release=release("2.3.2"))) == "spec.basedOn is missing"


def test_a_hotfix_skips_an_environment_once_although_two_ways_lead_to_it() -> None:
    uat = environment("uat", "UAT", promotesFrom=["system-test", "integration"])
    s = entering(environment=uat, stack_environments=(*FIVE[:3], uat, FIVE[4]))
    found = verdict(reasons.ORDER, s)
    assert found.open
    assert "skipped system-test, integration as a hotfix" in found.message


def test_an_approval_that_is_not_processed_yet_is_not_called_missing() -> None:
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": ONE_HOUR_AGO}
    emergency = says(hotfix=None, type="Emergency", incident=incident)
    for approvals, reason in (
        (emergency.status.approvals, "the latest decision on emergency chg-7 is still being processed"),
        ((), "emergency chg-7 is not approved"),
    ):
        unseen = emergency.with_fields(status=emergency.status.with_fields(approvals=approvals, observed=()))
        found = route_of(entering(route_changes=(unseen,)), NOW)
        assert (found.is_confirmed_hotfix, found.request.problem) == (False, reason)


def test_nobody_is_asked_to_accept_a_loss_for_a_release_that_lacks_a_hotfix() -> None:
    rollback = UndoneFix(environment="production", fix="rollback-of-a", route="Rollback", message="", roles=("cab",))
    hotfix = UndoneFix(environment="production", fix="b", route="Hotfix", message="", refused=True)
    made = change()
    for undone, asked in (((rollback,), ["cab"]), ((rollback, hotfix), [])):
        status = made.status.with_fields(undoes=undone, observed_generation=made.metadata.generation)
        assert [each.role for each in asked_to_accept(made.with_fields(status=status), None)] == asked


@pytest.mark.parametrize(
    ("verified_at", "tier", "is_base"), [(NOW, "Production", 1), (None, "Production", 0), (NOW, "UAT", 0)]
)
def test_only_a_verified_release_in_a_cluster_of_production_proves_a_base(verified_at, tier, is_base) -> None:
    base = BASE.with_fields(status=BASE.status.with_fields(environments=()))
    there = environment("regions", tier, target={"clusters": ["eu", "us"]})
    row = TargetStatus.model_construct(
        application="payments", release=base.metadata.name, digest=base.status.digest, verified_at=verified_at
    )
    there = there.with_fields(status=there.status.with_fields(targets=(row,)))
    s = entering(
        environments=(*FIVE, there), releases_by_name={each.metadata.name: each for each in (base, NEXT, made())}
    )
    assert route_of(s, NOW).is_confirmed_hotfix == is_base
