"""The order of a group, and which changes form one."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Meta
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import GateStatus, Outcome, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import passed
from lockflight.policy.gates.together import wait_for_companions
from lockflight.policy.releases.dependents import Dependent
from lockflight.policy.releases.groups import Companion, Companions, ProgressInGroup, group_of
from tests.unit.cli import fakes
from tests.unit.policy.builders import asking

OPEN = (GateStatus(name="Hold", outcome=Outcome.PASSED, reason="Passed"),)


def release(application, version, **requires):
    required = [{"application": name, "version": allowed} for name, allowed in requires.items()]
    parsed = Release.model_validate(fakes.release(version, application=application, requires=required))
    return parsed.with_fields(metadata=Meta(name=f"{application}-{version}", namespace="payments"))


def verdicts(group, running, unverified=(), copies=()):
    """The reason of each release, if all other gates are open for all of them."""
    promotion = Promotion.model_validate(fakes.promotion("1.0.0", "production"))
    found = {}
    dependents = (*copies, *(Dependent(each, row.application) for each in running for row in each.spec.requires))
    for own in group:
        waits = Companion(release=own, promotion=promotion, progress=ProgressInGroup.WAITING, checked_gates=OPEN)
        others = tuple(replace(waits, release=each) for each in group if each is not own)
        by_application = {each.spec.application: each for each in running}
        companions = Companions(
            others=others, running=by_application, unverified=frozenset(unverified), dependents=dependents
        )
        s = asking(Request.of(promotion), own, companions=companions)
        verdict = wait_for_companions(s, {"Requires": passed()}, fakes.NOW)
        found[own.spec.application] = verdict and verdict.reason
    return found


def test_what_would_break_a_running_dependent_goes_after_it_although_that_requires_it():
    running = [release("api", "1.0.0"), release("web", "1.0.0", api="<2")]
    group = [release("api", "2.0.0"), release("web", "2.0.0", api=">=1")]
    assert verdicts(group, running) == {"api": "CompanionGoesFirst", "web": None}
    copies = [Dependent(running[1], "api", left_in="old")]
    assert verdicts(group, running, copies=copies) == {"api": "CompanionsWithoutOrder", "web": "CompanionNotReady"}


@pytest.mark.parametrize(
    ("running", "unverified", "first"),
    [([], [], "web"), (["1.0.0"], ["web"], "web"), (["0.9.0"], [], "web"), (["1.0.0"], [], "api")],
    ids=["missing", "not verified", "too low", "fitting"],
)
def test_a_required_application_goes_first_unless_a_fitting_version_is_verified(running, unverified, first):
    group = [release("api", "2.0.0", web=">=1"), release("web", "2.0.0")]
    found = verdicts(group, [release("web", each) for each in running], unverified)
    assert found == {"api": "CompanionGoesFirst", "web": "CompanionGoesFirst", first: None}


def test_nobody_starts_if_two_can_only_be_updated_at_once():
    running = [release("api", "1.0.0"), release("web", "1.0.0")]
    group = [release("api", "2.0.0", web=">=2"), release("web", "2.0.0", api=">=2"), release("admin", "1.0.0")]
    stuck = dict.fromkeys(("api", "web"), "CompanionsWithoutOrder")
    assert verdicts(group, running) == {**stuck, "admin": "CompanionNotReady"}


@pytest.mark.parametrize(
    ("obstacles", "named"),
    [(("soon", "later"), "later"), (("later", "people"), "people"), (("people", "failed", "later"), "failed")],
)
def test_a_failure_is_named_first_then_what_people_have_to_do_then_the_latest_time(obstacles, named):
    promotion = Promotion.model_validate(fakes.promotion("1.0.0", "production"))

    def companion(name):
        opens_at = {"soon": fakes.NOW + timedelta(hours=1), "later": fakes.NOW + timedelta(hours=2)}.get(name)
        wait = step(StepAction.WAIT if opens_at else StepAction.REPAIR, None, "its soak", promotion, at=opens_at)
        gate = GateStatus(name="Soak", outcome=Outcome.WAITING, reason="Soaking", retry_at=opens_at, steps=(wait,))
        progress = ProgressInGroup.FAILED if name == "failed" else ProgressInGroup.WAITING
        return Companion(release=release(name, "1.0.0"), promotion=promotion, progress=progress, checked_gates=(gate,))

    group = Companions(others=tuple(map(companion, obstacles)), running={})
    s = asking(Request.of(promotion), release("api", "1.0.0"), companions=group)
    verdict = wait_for_companions(s, {"Requires": passed()}, fakes.NOW)
    assert [each.name for each in verdict.blockers] == [f"{named}-1.0.0"]


def change(name, together, **status):
    raw = fakes.change(name, **status)
    raw["spec"] |= {"releaseRef": {"name": name}, "together": together}
    return ChangeRequest.model_validate(raw)


USED = {
    "usedBy": [
        {"environment": "production", "promotionUID": "p", "planDigest": fakes.DIGEST, "at": "2026-11-24T10:00:00Z"}
    ]
}


@pytest.mark.parametrize(
    ("own_list", "changes", "group"),
    [
        ([], [change("b", ["a"]), change("c", ["b"]), change("x", ["y"])], "abc"),
        ([], [change("b", ["a"], phase="Rejected")], "a"),
        (["b"], [change("b", ["a", "c"], phase="Rejected")], "ab"),
        ([], [change("b", ["a", "c"], **USED)], "abc"),
        (["b"], [change("b", ["a", "c"], **USED)], "ab"),
    ],
)
def test_lists_that_share_a_release_form_one_group(own_list, changes, group):
    assert group_of(["a"], own_list, changes) == set(group)
