"""An answer is only used again for the objects that it is about."""

from lockflight.policy.common.same_objects import once_per_objects


def test_the_same_objects_get_the_same_answer():
    joined, first, second = once_per_objects(lambda some, others: [*some, *others]), [1], [2]
    assert joined(first, second) is joined(first, second)
    assert joined(second, first) == [2, 1]


def test_an_object_in_the_place_of_a_freed_one_gets_its_own_answer():
    total = once_per_objects(sum)
    assert [total([number]) for number in range(200)] == list(range(200))
