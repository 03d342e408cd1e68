"""Which gaps in the archive count as accepted, down to the single record."""

import pytest

from lockflight.policy.audit.losses import AcceptedGaps, Gap, GapFinder, is_accepted, loss_code, unaccepted, with_loss
from tests.unit.policy.builders import NOW, hours


def loss(*gaps):
    return AcceptedGaps("ada@example", NOW, "the disk failed", gaps)


@pytest.mark.parametrize(
    ("accepted", "left"),
    [
        ([], [(5, 9)]),
        ([Gap(5, 9)], []),
        ([Gap(1, 20)], []),
        ([Gap(5, 9, files=True)], [(5, 9)]),
        ([Gap(6, 9)], [(5, 5)]),
        ([Gap(5, 8)], [(9, 9)]),
        ([Gap(7, 7)], [(5, 6), (8, 9)]),
        ([Gap(7, 9), Gap(5, 6)], []),
        ([Gap(1, 2), Gap(12, 13)], [(5, 9)]),
    ],
)
def test_only_what_was_accepted_leaves_a_gap(accepted, left):
    assert [(each.first, each.last) for each in unaccepted(Gap(5, 9), [loss(*accepted)])] == left


def test_only_the_first_part_of_a_gap_follows_the_record_before_it():
    assert [each.previous for each in unaccepted(Gap(5, 9, previous="a"), [loss(Gap(7, 7))])] == ["a", ""]


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (Gap(5, 9, previous="a"), True),
        (Gap(5, 9), True),
        (Gap(5, 8, previous="a"), True),
        (Gap(5, 9, previous="b"), False),
        (Gap(5, 10, previous="a"), False),
        (Gap(6, 9, previous="b"), False),
    ],
)
def test_an_accepted_gap_has_to_follow_the_same_record(found, expected):
    assert is_accepted(found, [loss(Gap(5, 9, previous="a"), Gap(20, 21, previous="c"))]) is expected


@pytest.mark.parametrize(
    ("begin", "end", "expected"),
    [(None, None, True), (2, None, True), (3, None, False), (None, 0, False), (None, 1, True), (-2, -1, False)],
)
def test_a_gap_concerns_the_periods_in_which_something_may_be_missing(begin, end, expected):
    period = [None if each is None else NOW + hours(each) for each in (begin, end)]
    assert Gap(5, 9, NOW, NOW + hours(2)).overlaps(*period) is expected
    assert Gap(5, 9).overlaps(*period)


@pytest.mark.parametrize(
    ("numbers", "up_to", "missing"),
    [([1, 2, 3], 3, []), ([2, 4], 0, [(1, 1), (3, 3)]), ([1], 2, [(2, 2)]), ([1, 2, 1, 3], 0, [])],
)
def test_every_missing_number_is_found(numbers, up_to, missing):
    finder = GapFinder()
    for number in numbers:
        finder.add(number)
    assert [(each.first, each.last) for each in finder.gaps(up_to=up_to)] == missing


def test_a_code_accepts_exactly_the_gaps_that_were_shown():
    others = ({"a": [Gap(5, 8)]}, {"a": [Gap(4, 9)]}, {"b": [Gap(5, 9)]}, {"a": [Gap(5, 9, files=True)]})
    assert loss_code({"a": [Gap(5, 9)]}) not in map(loss_code, others)
    assert loss_code({"a": [Gap(5, 9)]}) == loss_code({"a": [Gap(5, 9)], "b": []})


def test_a_gap_without_an_end_ends_when_it_is_accepted():
    (accepted,) = with_loss((), loss(Gap(5, 9), Gap(1, 2, until=NOW - hours(1))))
    assert [each.until for each in accepted.gaps] == [NOW, NOW - hours(1)]


def test_no_more_gaps_are_accepted_than_a_record_can_list():
    full = with_loss([loss(*[Gap(1, 1)] * 499)], loss(Gap(3, 3)))
    with pytest.raises(ValueError, match="501 separate gaps"):
        with_loss(full, loss(Gap(5, 5)))
