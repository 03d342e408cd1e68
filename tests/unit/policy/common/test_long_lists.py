"""A list is kept whole, or says how many entries it leaves out."""

from lockflight.api.changerequest import MAX_OVERLAPS, ChangeRequest, ChangeRequestStatus, Conflict
from lockflight.api.common import shown
from lockflight.api.coverage import MAX_AUTHORS
from lockflight.api.environment import EnvironmentStatus
from lockflight.api.failures import MAX_EARLIER_FAILURES, EvidenceFailure
from lockflight.api.promotion import PromotionStatus
from lockflight.api.release import Release
from lockflight.api.services import MAX_REMEMBERED, Departure
from lockflight.policy.approvals.coverage import contributions_to_keep, coverage
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.separation_of_duties import authors_of_covered, why_barred
from lockflight.policy.changes.background.text import story_of
from lockflight.policy.common.long_lists import within_limits
from lockflight.policy.releases.lasting_record import with_earlier_failures
from lockflight.policy.targets.renames import with_service_pasts
from tests.unit.policy.approvals.test_coverage import by_name, release
from tests.unit.policy.builders import NOW, environment, hours, plan_status

TIMES = {"start": "2026-12-01T09:00:00Z", "end": "2026-12-01T10:00:00Z"}


def with_conflicts(count: int) -> ChangeRequestStatus:
    rows = (Conflict(change=f"chg-{n}", environment="production", goes_first=True, **TIMES) for n in range(count))
    return ChangeRequestStatus().with_fields(conflicts=tuple(rows))


def test_a_shown_list_never_exceeds_its_limit_and_counts_the_rest() -> None:
    assert shown("abc", 3) == ("a", "b", "c")
    assert shown("abcde", 3) == ("a", "b", "and 3 more")


def test_the_status_of_a_change_counts_what_it_has_no_room_for_until_that_fits() -> None:
    cut = within_limits(with_conflicts(MAX_OVERLAPS + 6), ChangeRequestStatus())
    assert ChangeRequestStatus.model_validate(cut.dump()).unlisted == {"conflicts": 6}
    assert within_limits(cut, cut) == cut
    assert within_limits(with_conflicts(MAX_OVERLAPS).with_fields(unlisted=cut.unlisted), cut).unlisted is None

    spec = {"type": "Normal", "title": "t", "reason": "r", "environments": ["production"]}
    change = ChangeRequest.model_validate({"metadata": {"name": "chg", "namespace": "payments"}, "spec": spec})
    assert story_of(change.with_fields(status=cut)).gaps == (
        "The list status.conflicts is too long: some entries are left out (6)",
    )


def test_the_count_of_a_nested_list_outlasts_later_writes_and_conflicts() -> None:
    plan = plan_status()
    many = plan.components[0].with_fields(images=tuple(f"registry.example/app-{n}" for n in range(300)))
    whole = PromotionStatus().with_fields(plan=plan.with_fields(components=(many,)))
    stored = PromotionStatus.model_validate(within_limits(whole, PromotionStatus()).dump())
    assert stored.unlisted == {"plan.components[0].images": 44}
    assert within_limits(stored.with_fields(waits_for="a test"), stored).unlisted == stored.unlisted
    assert within_limits(stored, PromotionStatus.model_validate(stored.dump())) == stored
    assert within_limits(stored.with_fields(plan=plan), stored).unlisted is None


def test_an_environment_keeps_saying_that_it_has_forgotten_its_oldest_departures() -> None:
    def reconciled(stored: EnvironmentStatus, **more: object) -> EnvironmentStatus:
        noted = with_service_pasts(environment().with_fields(status=stored.with_fields(**more)), (), (), (), {})
        return EnvironmentStatus.model_validate(within_limits(noted.status, stored).dump())

    left = range(MAX_REMEMBERED + 2)
    departures = tuple(Departure(application=f"app-{n}", left_at=NOW + hours(n), promotion_uid=f"u{n}") for n in left)
    stored = reconciled(EnvironmentStatus(), departures=departures)
    assert (stored.departures, stored.unlisted) == (departures[2:], {"departures": 2})
    # The count is the same whether or not the audit trail still shows those two.
    assert reconciled(stored) == reconciled(stored, departures=departures) == stored


def by_a_crowd(version: str, count: int) -> Release:
    return release(version, source={"tag": f"v{version}", "authors": [f"{version}-{n}" for n in range(count)]})


def bars_a_stranger(new: str, releases: dict[str, Release], running: str) -> bool:
    covers = coverage("production", releases[new], releases, [running])
    assert len(covers.authors) <= MAX_AUTHORS
    return why_barred("olga", authors_of_covered(covers), BUILT_IN) is not None


def test_nobody_decides_while_authors_are_left_out() -> None:
    releases = by_name(release("1.0.0"), by_a_crowd("1.1.0", 600), by_a_crowd("1.2.0", 600), release("1.3.0"))
    assert bars_a_stranger("1.3.0", releases, "1.0.0")
    assert not bars_a_stranger("1.3.0", releases, "1.1.0")
    # A release bars its own authors, whether they are listed or not.
    assert not bars_a_stranger("1.2.0", releases, "1.0.0")


def test_deleting_a_release_frees_no_author_that_the_running_one_had_no_room_for() -> None:
    running, old, new = release("1.0.0"), by_a_crowd("1.1.0", 600), by_a_crowd("1.2.0", 600)
    kept = contributions_to_keep(
        running, by_name(running, old, new), runs=True, is_in_production=True, is_furthest=False, deciding=()
    )
    assert len(kept) == MAX_AUTHORS
    running = running.with_fields(status=running.status.with_fields(contributions=kept))
    assert not bars_a_stranger("1.2.0", by_name(running, old, new), "1.0.0")
    assert bars_a_stranger("1.2.0", by_name(running, new), "1.0.0")


def test_many_failures_of_one_check_do_not_displace_that_of_another() -> None:
    repeated = [EvidenceFailure(id=f"n{n}", type="load", by="ci") for n in range(MAX_EARLIER_FAILURES)]
    failures = [EvidenceFailure(id="first", type="security", by="ci"), *repeated]
    kept = with_earlier_failures(release("1.0.0"), failures).status.earlier_failures
    assert {each.type for each in kept} == {"load", "security"}
