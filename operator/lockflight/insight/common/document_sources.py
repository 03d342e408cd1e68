"""Selects the objects from which a stack's reports are made (their "material"). The caller only fetches them."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Protocol
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.common.document import Material
from lockflight.policy.releases.groups import ended_at

type Source = Environment | Release | Promotion | ChangeRequest | FreezeWindow


class Lister(Protocol):
    """Fetches objects with the permissions of the reader."""

    def __call__[T: Source](self, model: type[T], namespace: str, /) -> Sequence[T] | None:
        """All objects of a kind in a namespace; None if they cannot be read."""


def read_material(listed: Lister, stack: str, root: str, now: datetime, zone: ZoneInfo) -> Material:
    """The objects of a stack, and those in the operator's namespace ``root`` that concern it."""
    unread: dict[tuple[type, str], str] = {}

    def read[T: Source](model: type[T], namespace: str, name: str) -> Sequence[T]:
        objects = listed(model, namespace)
        if objects is None:
            unread[model, namespace] = f"the {name} in {namespace}"
        return objects or ()

    def shared[T: Source](model: type[T], name: str) -> Sequence[T]:
        return read(model, root, name) if stack != root else ()

    return Material(
        stack=stack,
        now=now.astimezone(UTC),
        zone=zone,
        environments=read(Environment, stack, "environments"),
        baselines=shared(Environment, "baselines"),
        releases=read(Release, stack, "releases"),
        promotions=read(Promotion, stack, "promotions"),
        changes=[
            *read(ChangeRequest, stack, "changes"),
            *(c for c in shared(ChangeRequest, "bulk changes") if any(r.stack == stack for r in c.spec.releases or ())),
        ],
        freezes=[*read(FreezeWindow, stack, "freezes"), *shared(FreezeWindow, "freezes")],
        has_promotions=(Promotion, stack) not in unread,
        unread=tuple(unread.values()),
    )


def about_release(m: Material, release: str) -> Material:
    """The material with only the promotions and changes of a release."""

    def brings_it(change: ChangeRequest) -> bool:
        bulk = change.spec.releases or ()
        return change.spec.release == release or any((row.stack, row.name) == (m.stack, release) for row in bulk)

    promotions = [p for p in m.promotions if p.spec.release_ref.name == release]
    return _narrowed(m, promotions, [c for c in m.changes if brings_it(c)])


def about_environment(m: Material, environment: str, since: datetime) -> Material:
    """The material without the promotions and changes of other environments, or that ended before ``since``."""

    def is_recent(obj: Promotion | ChangeRequest) -> bool:
        return (ended_at(obj) or since) >= since

    promotions = [p for p in m.promotions if p.spec.environment_ref.name == environment and is_recent(p)]
    used = {c.metadata.uid for p in promotions if (c := m.change(p.status.change)) is not None}
    changes = [c for c in m.changes if environment in c.spec.environments and (c.metadata.uid in used or is_recent(c))]
    return _narrowed(m, promotions, changes)


def _narrowed(m: Material, promotions: Sequence[Promotion], changes: Sequence[ChangeRequest]) -> Material:
    return replace(
        m, promotions=promotions, changes=changes, others=(*m.others, *m.releases, *m.promotions, *m.changes)
    )
