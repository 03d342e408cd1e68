"""Merges the verdicts for the clusters of one environment, so that a gate is open only if it is open in all of them."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from lockflight.api.promotion import Outcome
from lockflight.policy.common.verdicts import NamedVerdict, Verdict

_WORST_FIRST = (Outcome.DENIED, Outcome.WAITING, Outcome.PASSED, Outcome.NOT_APPLICABLE)


def merge_clusters(found: Mapping[str, Sequence[NamedVerdict]]) -> tuple[NamedVerdict, ...]:
    """Return one verdict for each gate. ``found`` has those of each cluster, with the same gates in the same order."""
    return tuple(
        NamedVerdict(rows[0].gate, _merged(dict(zip(found, (row.verdict for row in rows), strict=True))))
        for rows in zip(*found.values(), strict=True)
    )


def _merged(verdicts: Mapping[str, Verdict]) -> Verdict:
    """The worst verdict; its message names the clusters unless it is the same in all of them."""
    worst = min((v.outcome for v in verdicts.values()), key=_WORST_FIRST.index)
    same = {cluster: v for cluster, v in verdicts.items() if v.outcome is worst}
    first = next(iter(same.values()))
    everywhere = {(v.outcome, v.message) for v in verdicts.values()}
    message = first.message if len(everywhere) == 1 else "; ".join(f"{c}: {v.message}" for c, v in same.items())
    return replace(
        first,
        message=message,
        retry_at=min((v.retry_at for v in verdicts.values() if v.retry_at is not None), default=None),
        roles=tuple(dict.fromkeys(role for v in same.values() for role in v.roles)),
        steps=tuple(dict.fromkeys(step for v in same.values() for step in v.steps)),
        follows_from=first.follows_from if all(v.follows_from for v in same.values()) else (),
        skipped_gates=tuple(dict.fromkeys(row for v in verdicts.values() for row in v.skipped_gates)),
    )
