"""``change edit``, ``answer``, and ``cancel``; freezes that exist already or match nothing; who cannot know."""

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.approvals.agenda import to_discuss
from lockflight.operations.common.errors import ForbiddenError
from tests.asking import requests_of
from tests.unit.cli.fakes import OTHER, STACK, Clock, FakeApi, change, environment, obj, release, run

APPROVED = {"role": "cab", "decision": "Approved", "by": "bob", "generation": 3, "planDigest": OTHER}
DEFERRED = APPROVED | {"decision": "Withdrawn", "deferred": True, "by": "dora", "comment": "Load test?"}
FREEZE = ("freeze", "now", "--reason", "Payday", "--time-zone", "UTC")


def stored(api: FakeApi) -> ChangeRequest:
    return ChangeRequest.model_validate(api.objects["ChangeRequest", STACK, "chg-1042"])


def test_an_edit_names_the_approvals_that_it_voids_and_asks_first() -> None:
    earlier = APPROVED | {"by": "carl", "generation": 2}
    api, command = FakeApi(change(approvals=[earlier, APPROVED])), ("change", "edit", "chg-1042", "--downtime", "15m")
    asked = run(api, *command)
    assert (asked.exit_code, api.writes) == (2, [])
    assert "the edit voids the approval of bob (cab)\n" in asked.stderr
    assert run(api, *command, "--yes", "--strategy", "Restore", "--step", "Call").stdout.endswith("edited\n")
    spec = stored(api).spec
    assert (spec.impact.downtime, spec.rollback_plan.strategy, spec.rollback_plan.steps) == (
        "15m",
        "Restore",
        ("Call",),
    )
    assert run(api, *command).stdout.endswith("unchanged\n")


@pytest.mark.parametrize(
    ("status", "options", "says"),
    [
        ({"phase": "Rejected"}, ("--title", "x"), "is Rejected, which is final"),
        ({"phase": "Implement"}, ("--title", "x"), "has been used"),
        ({}, (), "say what to edit"),
        ({}, ("--downtime", "long"), "is not a duration"),
        ({}, ("--strategy", "Manual"), "at least one step"),
        ({}, ("--title", ""), "title"),
        ({}, ("--schedule-end", "2020-01-01T00:00:00Z"), "has passed"),
    ],
)
def test_an_impossible_edit_changes_nothing(status: dict, options: tuple[str, ...], says: str) -> None:
    api = FakeApi(change(**status))
    result = run(api, "change", "edit", "chg-1042", *options)
    assert (result.exit_code != 0, says in result.stderr, api.writes) == (True, True, [])


def test_an_answer_stands_next_to_its_deferral_once_and_is_no_edit() -> None:
    api = FakeApi(change(approvals=[APPROVED, DEFERRED], submissions=[]))
    for result in ("answered", "unchanged"):
        assert run(api, "change", "answer", "chg-1042", "--comment", "Done").stdout.endswith(f"{result}\n")
    assert api.writes == [("append", "chg-1042")]
    assert "deferred by dora: Load test?; answered by alice: Done" in to_discuss(stored(api))
    api.objects["ChangeRequest", STACK, "chg-1042"]["status"]["approvals"].append(DEFERRED | {"comment": "Where?"})
    assert "deferred by dora: Where?" in to_discuss(stored(api))


def test_an_answer_asks_the_board_again() -> None:
    api = FakeApi(change(approvals=[DEFERRED], submissions=[], missingApprovals=[{"role": "cab", "count": 2}]))
    (before,) = requests_of(stored(api))
    run(api, "change", "answer", "chg-1042", "--comment", "Done")
    (after,) = requests_of(stored(api))
    assert (after.id != before.id, "dora" in after.not_for) == (True, False)
    assert "Deferred by dora: Load test?\nAnswer of alice to a deferral: Done" in "\n".join(after.details)

    api.objects["ChangeRequest", STACK, "chg-1042"]["status"]["approvals"].append(APPROVED | {"by": "dora"})
    assert [each.id for each in requests_of(stored(api))] == [after.id], "the others are not asked once more"


def test_an_answer_does_not_void_the_approval_of_whoever_gives_it() -> None:
    api = FakeApi(change(approvals=[APPROVED | {"by": "alice"}, DEFERRED], submissions=[]))
    result = run(api, "change", "answer", "chg-1042", "--comment", "Done")
    assert ("you have approved change chg-1042" in result.stderr, api.writes) == (True, [])


def test_without_a_deferral_there_is_nothing_to_answer() -> None:
    api = FakeApi(change(approvals=[DEFERRED, APPROVED | {"by": "dora"}]))
    assert "nothing to answer" in run(api, "change", "answer", "chg-1042", "--comment", "Done").stderr


def test_a_change_that_was_carried_out_is_reviewed_instead_of_canceled() -> None:
    result = run(FakeApi(change(phase="Review")), "change", "cancel", "chg-1042", "--reason", "x")
    assert (result.exit_code, "change review chg-1042" in result.stderr) == (1, True)


@pytest.mark.parametrize("unreadable", [None, "Environment", "StandardChange", "ChangeRequest"])
def test_whoever_cannot_read_the_rules_goes_ahead(unreadable: str | None) -> None:
    class Limited(FakeApi):
        def list(self, kind, namespace, selector=None):
            if kind.name == unreadable and (namespace != STACK or unreadable == "ChangeRequest"):
                raise ForbiddenError("forbidden")
            return super().list(kind, namespace, selector)

    api = Limited(release("2.4.0"), environment("uat", "UAT", entry={"branches": ["main"]}))
    assert run(api, "promote", "payments-2.4.0", "--env", "uat").exit_code == (0 if unreadable else 1)


def stack(*more: dict) -> FakeApi:
    return FakeApi(environment("uat", "UAT"), environment("production", "Production"), release("2.4.0"), *more)


class _RunningClock(Clock):
    def now(self):
        self.sleep(0.001)
        return self.time


def test_the_same_freeze_is_declared_once_until_it_is_lifted() -> None:
    api, clock = stack(), _RunningClock()
    run(api, *FREEZE, clock=clock)
    clock.sleep(90)
    again = run(api, *FREEZE, clock=clock)
    assert (again.exit_code, len(api.writes), "this freeze exists already" in again.stderr) == (0, 1, True)
    run(api, "freeze", "lift", api.writes[0][1], "--reason", "over")
    assert "created" in run(api, *FREEZE, clock=clock).stdout


def test_lifting_names_the_freezes_that_still_cover_the_same() -> None:
    def freeze(name: str, **spec: object) -> dict:
        return obj("FreezeWindow", name, {"reason": "r", "timeZone": "UTC", "start": "2026-11-01T00:00:00", **spec})

    api = stack(
        freeze("lifted-now", environments={"tiers": ["Production"]}),
        freeze("twin", environments={"names": ["production"]}),
        freeze("elsewhere", environments={"names": ["uat"]}),
        freeze("later", start="2026-12-24T00:00:00"),
        freeze("over", lift={"reason": "r"}),
    )
    result = run(api, "freeze", "lift", "lifted-now", "--reason", "over")
    assert result.stderr == "! freeze payments/twin (r) still covers the same, until it is lifted\n"
