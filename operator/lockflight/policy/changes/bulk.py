"""Shows a bulk change, which is one approval for releases of several stacks, as each stack sees it.

A bulk change lives in the operator's namespace, and its plans and uses name their targets ``stack/environment``.
``part_for_stack`` returns it as an ordinary change for one stack's own release.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import chain

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePlan, ChangeRequest, Use
from lockflight.api.common import Meta, Ref, find
from lockflight.api.release import Release, ReleaseSpec, Source
from lockflight.policy.approvals.separation_of_duties import authors_of


@dataclass(frozen=True, slots=True)
class BulkTarget:
    """One release in one environment of one stack."""

    stack: str
    release: str
    environment: str

    @property
    def name(self) -> str:
        """The name in the plans and uses of the bulk change."""
        return qualified_name(self.stack, self.environment)


def qualified_name(stack: str, name: str) -> str:
    return f"{stack}/{name}"


def bulk_targets(change: ChangeRequest) -> tuple[BulkTarget, ...]:
    """Return the targets of a bulk change in the order of its spec; empty for other changes."""
    return tuple(
        BulkTarget(row.stack, row.name, environment)
        for row in change.spec.releases or ()
        for environment in change.spec.environments
    )


def is_misplaced(change: ChangeRequest, root: str) -> bool:
    """Whether it is a bulk change in a stack, which may neither approve for other stacks nor learn about them."""
    return change.spec.releases is not None and change.metadata.namespace != root


def with_all_targets(change: ChangeRequest) -> ChangeRequest:
    """Return a bulk change with one environment for each of its targets; other changes as they are."""
    if change.spec.releases is None:
        return change
    names = tuple(target.name for target in bulk_targets(change))
    return change.with_fields(spec=change.spec.with_fields(environments=names))


def part_for_stack(change: ChangeRequest, stack: str) -> ChangeRequest | None:
    """Return a bulk change as ``stack`` sees it, or None if it has no release of that stack; other changes as they are.

    It keeps the metadata, approvals, and plan digest of the bulk change, because people approve all of it.
    """
    if change.spec.releases is None:
        return change
    row = next((row for row in change.spec.releases if row.stack == stack), None)
    if row is None:
        return None
    spec = change.spec.with_fields(releases=None, release_ref=Ref(name=row.name))
    plans, uses = _of_stack(change.status.plans, stack), _of_stack(change.status.used_by, stack)
    return change.with_fields(spec=spec, status=change.status.with_fields(plans=plans, used_by=uses))


def includes_stack(change: ChangeRequest, stack: str, release: str | None = None) -> bool:
    """Return whether this is a bulk change for ``release`` of that stack, or for any if ``release`` is None."""
    return any(row.stack == stack and release in (None, row.name) for row in change.spec.releases or ())


def change_name_in_stack(change: ChangeRequest, stack: str) -> str:
    """Return the name by which promotions of ``stack`` refer to the change."""
    meta = change.metadata
    return meta.name if meta.namespace == stack else qualified_name(meta.namespace, meta.name)


def why_not_approved(change: ChangeRequest) -> str | None:
    """Return why the change is not approved for all its stacks and environments; None if it is."""
    approved, generation = find(change.status.conditions, reasons.APPROVED), change.metadata.generation
    if (
        approved is None
        or approved.observed_generation != generation
        or change.status.observed_generation != generation
    ):
        return "the operator has not evaluated its latest edit yet"
    return None if approved.status == "True" else approved.message or "nobody has approved it yet"


def combined_release(change: ChangeRequest, releases: Iterable[Release]) -> Release:
    """Return a placeholder release with the authors of all releases, none of whom may approve the change."""
    authors = sorted(set(chain.from_iterable(authors_of(release) for release in releases)))
    spec = ReleaseSpec.model_construct(
        application=change.metadata.name, version="0.0.0", source=Source.model_construct(authors=tuple(authors))
    )
    return Release(metadata=Meta(name=change.metadata.name, namespace=change.metadata.namespace), spec=spec)


def _of_stack[Row: (ChangePlan, Use)](rows: Iterable[Row], stack: str) -> tuple[Row, ...]:
    own = (row for row in rows if row.environment.partition("/")[0] == stack)
    return tuple(row.with_fields(environment=row.environment.partition("/")[2]) for row in own)
