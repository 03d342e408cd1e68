"""Plays the same seeds and stored data on this checkout and on another commit, and compares all that they do.

Exits with 0 if they are identical, with 1 if they differ, and with 2 if a side cannot be played.
"""

import argparse
import os
import shlex
import sys
from collections.abc import Iterator

from tests.documents import ROOT
from tests.on_demand.replay.comparison import Comparison, diff_of
from tests.on_demand.replay.plays import plays_in
from tests.on_demand.replay.sides import CannotPlayError, other_commit, play_side_by_side, this_checkout

_OUTPUT = ROOT / "dist/replay"
_MAX_DIFFS = 4
_MAX_GROUPS = 20
"""Both are for each class. The report in the file has no limits."""


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.on_demand.replay", description=__doc__, allow_abbrev=False)
    parser.add_argument("commit", help="what to compare with")
    examples = "process:0-9,story:4 | format-7 | 'format-7:train held' | stored | wide | all. Default: usual"
    parser.add_argument("plays", nargs="*", type=plays_in, default=[plays_in("usual")], help=examples)
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes. Default: one for each core")
    parser.add_argument("--hash-seed", type=int, default=0, help="PYTHONHASHSEED of this checkout; the commit has 0")
    return parser


def report(comparison: Comparison, command: list[str], *, is_short: bool) -> Iterator[str]:
    """Each group of differences, and the first of it as a diff, with the command that shows it again."""
    groups = comparison.sorted_groups()
    for of_class in dict.fromkeys(each.first.of_class for each in groups):
        own = [each for each in groups if each.first.of_class == of_class]
        yield f"## {of_class}\n"
        for number, group in enumerate(own[:_MAX_GROUPS] if is_short else own):
            yield f"{group.first.group}: {group.count}, in {len(group.plays)} of the plays"
            if not is_short or number < _MAX_DIFFS:
                yield f"  {group.play}, step: {group.step}"
                yield from (f"  {group.first.subject}",) if group.first.subject else ()
                yield from (f"    {line}" for line in diff_of(group.first))
                yield f"  To see it again: {shlex.join([*command, group.play])}\n"
        if is_short and len(own) > _MAX_DIFFS:
            yield f"... and {len(own) - _MAX_GROUPS} more groups\n" if len(own) > _MAX_GROUPS else ""


def main() -> int:
    parser = _parser()
    options = parser.parse_intermixed_args()
    plays = list(dict.fromkeys(play for each in options.plays for play in each))
    try:
        sides = other_commit(options.commit), this_checkout(_OUTPUT, options.hash_seed)
        play_side_by_side(sides, plays, options.jobs)
    except CannotPlayError as error:
        parser.exit(2, f"error: {error}\n")
    comparison, other = Comparison(), sides[0].name
    for play in plays:
        comparison.add(play, *(side.read(play) for side in sides))
    counts = ", ".join(f"{what}: {count:,}" for what, count in comparison.counts.items())
    if not comparison.groups:
        print(f"Identical to {other} ({counts}).")
        return 0
    command = [*parser.prog.split(), other, *[f"--hash-seed={options.hash_seed}"] * bool(options.hash_seed)]
    (file := _OUTPUT / "report.txt").write_text("\n".join(report(comparison, command, is_short=False)))
    print(*report(comparison, command, is_short=True), sep="\n")
    print(f"Compared {counts}.")
    print(f"{other} (-) and this checkout (+) differ. The first diff of every group is in {file}.")
    return 1


if __name__ == "__main__":
    sys.exit(main())
