"""The sorts of histories, and the seeds that name them.

Most sorts use the rules of ``process init``:

- ``process`` and ``long`` send two or twelve releases along random routes.
- ``group`` has releases that belong together, and ``adoption`` begins with a service that plain Helm has deployed.
- ``past`` puts a fix, a hold, a removal, or a rename between an approval and its deployment.
- ``stop`` has a "no", the ways around it, and its end.
- ``advice`` and ``obedient`` follow the next steps that Lockflight recommends.
- ``twins`` plays a history with and without retention, and compares the answers.

The others have one production environment. ``story`` begins with a rare situation, such as a restore, ``no`` with a
"no", and ``mixed`` adds random settings and actions. In ``mistakes``, each attempt has exactly one mistake.
"""

from collections.abc import Callable
from typing import NamedTuple

from tests.simulation import mixed, noes, stories, twins
from tests.simulation.history import History
from tests.simulation.process import pasts, situations, stops
from tests.simulation.process import stories as process

SORTS: dict[str, Callable[[int], History]] = {
    "process": process.history_of,
    "long": process.long_history_of,
    "group": process.group_history_of,
    "adoption": process.adoption_history_of,
    "advice": process.advised_history_of,
    "obedient": situations.history_of,
    "past": pasts.history_of,
    "stop": stops.history_of,
    "twins": twins.history_of,
    "story": stories.history_of,
    "no": noes.history_of,
    "mixed": mixed.history_of,
    "mistakes": mixed.history_of_mistakes,
}
SHARES = {
    "process": 8,
    "long": 4,
    "group": 2,
    "adoption": 2,
    "advice": 2,
    "obedient": 3,
    "past": 4,
    "stop": 4,
    "twins": 3,
    "story": 3,
    "no": 2,
    "mixed": 4,
    "mistakes": 1,
}
"""Of the time of a search."""


class Seed(NamedTuple):
    sort: str
    number: int

    def __str__(self) -> str:
        return f"{self.sort}:{self.number}"

    def history(self) -> History:
        return SORTS[self.sort](self.number)


def seeds_in(text: str) -> list[Seed]:
    """Such as ``process:0-9,12,story:4``. A sort holds until the next one, and is ``story`` at first."""
    seeds, sort = [], "story"
    for part in text.split(","):
        named, _, numbers = part.rpartition(":")
        sort, (first, _, last) = named or sort, numbers.partition("-")
        if sort not in SORTS:
            raise ValueError(sort)
        seeds += [Seed(sort, number) for number in range(int(first), int(last or first) + 1)]
    return seeds


COVERING = seeds_in(
    "process:1511,3047,166,9654,group:0,adoption:21,past:0,2,5,7-11,obedient:12189,43163,mistakes:0-4,"
    "stop:3,5,9,13,17,19,24,25,no:0-7,mixed:4,343371844172,"
    "story:1,7,9-13,21,22,25,29,30,32,34-38,45,48,68,70,71,849637828480"
)
"""What ``make test-core`` plays. Each reaches a situation, or a reason of a gate, that none of the others does."""
FURTHER = seeds_in(
    "advice:228771625473,343371844049,643597361432,long:335498533458,76192408255,"
    "process:511610940329,355265270143,997206485967,125768446429,group:125768446392,"
    "adoption:261408732475,past:1,3,4,6,791061774438,"
    "stop:0-2,4,6-8,10-12,14-16,18,20-23,39,42,"
    "obedient:8002,9041,11054,11211,11250,12003,12024,21009,22003,25062,41032,42060,"
    "42154,43213,44125,92810022292,539669401392,125768446430,mixed:476462006319,849637828473,791061774509,"
    "643597361496,story:2-4,6,17,19,20,23,26-28,33,44,47,60,129,532822582643,"
    "twins:92810022288,511610940286,223720131280,171978467272,343371844033"
)
"""What ``make test-slow`` plays: other ways into the same situations, some of which have found a fault."""
FIXED = [*COVERING, *FURTHER]
