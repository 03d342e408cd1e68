"""A Config release is the build of its base, so the failed evidence of that base is its own."""

from collections.abc import Collection, Iterable, Mapping
from itertools import takewhile

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.failures import MAX_KNOWN_FAILURES
from lockflight.api.release import Release
from lockflight.policy.approvals.failures import evidence_failures
from lockflight.policy.environments.urgency import is_emergency
from lockflight.policy.terms.builds import config_bases


def bases_brought(release: Release, releases: Mapping[str, Release], environments: Collection[str]) -> list[Release]:
    """The bases that a Config release brings to any of these environments. New values for what runs bring none."""

    def is_new(base: Release) -> bool:
        return not {each.name for each in base.status.environments if each.verified_at}.issuperset(environments)

    return list(takewhile(is_new, config_bases(release, releases)))


def with_base_failures(
    change: ChangeRequest, releases: Iterable[tuple[Release, Mapping[str, Release]]]
) -> ChangeRequest:
    """The change with the failures of the bases that it brings among its known failures, which void its approvals.

    ``releases`` are its own, each with those of the same application. The failures that are there at the first look are
    left out, so that an upgrade voids no approval.
    """
    status, earlier = change.status, change.status.earlier_events
    bases = [
        base
        for release, siblings in releases
        for base in bases_brought(release, siblings, _environments_in(change, release.metadata.namespace))
    ]
    if earlier is None or not bases or is_emergency(change):
        return change
    failures = sorted(f"{base.metadata.namespace}/{each.id}" for base in bases for each in evidence_failures(base))
    if earlier.base_failures is None:
        earlier = earlier.with_fields(base_failures=tuple(failures)[:MAX_KNOWN_FAILURES])
    later = (each for each in failures if each not in (earlier.base_failures or ()))
    known = tuple(dict.fromkeys((*(status.known_failures or ()), *later)))
    return change.with_fields(status=status.with_fields(earlier_events=earlier, known_failures=known or None))


def _environments_in(change: ChangeRequest, stack: str) -> list[str]:
    """Those of a bulk change may have the stack before them."""
    parts = (each.rpartition("/") for each in change.spec.environments)
    return [name for where, _, name in parts if where in ("", stack)]
