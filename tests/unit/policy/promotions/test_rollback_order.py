"""Which rollback goes before which, and how long one waits."""

from dataclasses import replace
from datetime import timedelta

from lockflight.api import reasons
from lockflight.api.promotion import GateStatus, Outcome
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import passed, waiting
from lockflight.policy.gates.dependents_first import MAX_WAIT, wait_for_dependents
from lockflight.policy.promotions.rollback_order import GoingBack, ahead_of
from tests.unit.operations import desk
from tests.unit.policy.builders import NOW, altered, promotion
from tests.unit.policy.releases.test_requires import beside_ledger

OPEN = {reasons.HOLD: passed()}


def going_back(application, *, requires=(), still_requires=(), allowed=">=2"):
    def made(version, needs):
        ranges = [{"application": each, "version": allowed} for each in needs]
        return desk.model(desk.release(version, application=application, requires=ranges))

    return GoingBack(made("2.0.0", requires), made("1.0.0", still_requires))


def firsts(*ways):
    return ["".join(each.running.spec.application for each in ahead_of(way, ways)) for way in ways]


def test_only_what_would_break_and_is_mended_by_its_own_rollback_goes_first():
    required = going_back("a")
    assert firsts(required, going_back("b", requires="a")) == ["b", ""]
    assert firsts(required, going_back("b", requires="a", allowed=">=1")) == ["", ""]
    assert firsts(required, going_back("b", requires="a", still_requires="a")) == ["", ""]
    assert firsts(replace(required, to=None), replace(going_back("b", requires="a", allowed=">=1"), to=None)) == [
        "b",
        "",
    ]


def test_nothing_waits_within_a_cycle():
    cycle = going_back("a", requires="b"), going_back("b", requires="c"), going_back("c", requires="ad")
    assert firsts(*cycle, going_back("d")) == ["", "", "", "c"]


def behind_ledger(*gates):
    s = beside_ledger(action="Rollback", rollback_ahead=promotion(action="Rollback"))
    return altered(
        s,
        changes=(),
        request=Request.of(
            s.request.actual_promotion.with_fields(status=s.request.actual_promotion.status.with_fields(gates=gates))
        ),
    )


def test_the_wait_has_an_end_and_does_not_begin_again():
    verdict = wait_for_dependents(behind_ledger(), OPEN, NOW)
    assert (verdict.reason, verdict.retry_at) == (reasons.DEPENDENT_GOES_FIRST, NOW + MAX_WAIT)
    stored = GateStatus(
        name=reasons.REQUIRES, outcome=Outcome.WAITING, reason=verdict.reason, retry_at=verdict.retry_at
    )
    assert wait_for_dependents(behind_ledger(stored), OPEN, NOW + MAX_WAIT - timedelta(seconds=1)) == verdict
    assert wait_for_dependents(behind_ledger(stored), OPEN, NOW + MAX_WAIT) is None
    opened = GateStatus(name=reasons.REQUIRES, outcome=Outcome.PASSED, reason=reasons.REQUIREMENT_IGNORED)
    assert wait_for_dependents(behind_ledger(opened), OPEN, NOW + MAX_WAIT) is None


def test_neither_an_emergency_waits_nor_what_could_not_start_anyway():
    urgent = desk.model(desk.change(spec=desk.EMERGENCY))
    assert wait_for_dependents(altered(behind_ledger(), changes=(urgent,)), OPEN, NOW) is None
    assert wait_for_dependents(behind_ledger(), {reasons.HOLD: waiting(reasons.RELEASE_HELD, "held")}, NOW) is None
