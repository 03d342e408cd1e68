"""Decides which old, finished promotions and changes can be deleted from the cluster although their release stays.

One stays while a gate still reads it, or while the operator or a GitOps tool would create it again.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Meta, find, grouped
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.debts import is_open_or_owes
from lockflight.policy.history.history import History
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.promotions.automatic import is_active_or_succeeded
from lockflight.policy.promotions.gate_input import DEPLOYED_PHASES
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.releases.groups import ended_at
from lockflight.policy.releases.versions import version_order

KEPT_PROMOTIONS: Final = 20
"""The number of latest promotions to keep for each application and environment, whatever their age.

Helm keeps ten revisions; a freeze looks at five deployments, the risk of a change at fewer than twenty.
"""

_INSTANCE: Final = "app.kubernetes.io/instance"
"""The label with which older versions of Argo CD track objects. Objects created by the operator or `lockflight` do
not have it.
"""

_MANAGERS: Final = ("argocd.argoproj.io", "kustomize.toolkit.fluxcd.io", "helm.toolkit.fluxcd.io", "meta.helm.sh")


_Target = tuple[str, str | None]
"""An environment, and an application; None for promotions whose Release was deleted."""


@dataclass(frozen=True, slots=True)
class FinishedObjects:
    """The objects of one stack, to find those that can be deleted."""

    promotions: Sequence[Promotion]
    changes: Sequence[ChangeRequest]
    releases: Mapping[str, Release]

    def prunable(self, before: datetime) -> Iterator[Promotion | ChangeRequest]:
        """Objects that ended before ``before`` and are no longer needed, promotions first."""
        targets = grouped(self.promotions, self._target)
        highest = {target: self._highest_promoted(promotions) for target, promotions in targets.items()}
        promotions = tuple(self._promotions(before, targets, highest))
        yield from promotions
        leaving = {p.metadata.name for p in promotions}
        in_use = {name for p in self.promotions if p.metadata.name not in leaving for name in changes_used(p)}
        for change in self.changes:
            if _is_older(change, before) and change.metadata.name not in in_use and self._is_unused(change, highest):
                yield change

    def _promotions(
        self, before: datetime, targets: Mapping[_Target, Sequence[Promotion]], highest: Mapping[_Target, str | None]
    ) -> Iterator[Promotion]:
        changes = {c.metadata.name: c for c in self.changes}
        used_promotions = {use.promotion_uid for c in self.changes if _change_is_needed(c) for use in c.status.used_by}
        for promotions in targets.values():
            kept = {p.metadata.uid for p in (*latest_promotions(promotions), *self._setbacks(promotions))}
            for p in promotions:
                change = changes.get(p.status.change or "")
                if (
                    _is_older(p, before)
                    and p.metadata.uid not in kept
                    and p.metadata.uid not in used_promotions
                    and not (change is not None and _change_is_needed(change))
                    and not removal_is_needed(p, promotions)
                    and self._is_replaced(p.spec.release_ref.name, p.spec.environment_ref.name, highest)
                ):
                    yield p

    def _setbacks(self, into_target: Sequence[Promotion]) -> Iterator[Promotion]:
        """Yield the promotions that show that an existing release was rolled back. Its risk rests on them."""
        for outcome in rolled_back(into_target, self.releases):
            yield from filter(None, (outcome.promotion, outcome.ended_by))
        backed_out = sorted((p for p in into_target if p.status.phase is Phase.ROLLED_BACK), key=start_order)
        last = {p.spec.release_ref.name: p for p in backed_out}
        yield from (p for name, p in last.items() if name in self.releases)

    def _target(self, promotion: Promotion) -> _Target:
        release = self.releases.get(promotion.spec.release_ref.name)
        return promotion.spec.environment_ref.name, release.spec.application if release else None

    def _highest_promoted(self, promotions: Iterable[Promotion]) -> str | None:
        """The highest version with a successful or active promotion among these."""
        releases = (self.releases.get(p.spec.release_ref.name) for p in promotions if is_active_or_succeeded(p))
        return max((each.spec.version for each in releases if each is not None), key=version_order, default=None)

    def _is_replaced(self, release: str, environment: str, highest: Mapping[_Target, str | None]) -> bool:
        """Whether nothing will promote the release again: it is deleted, or a higher version was promoted."""
        current = self.releases.get(release)
        if current is None:
            return True
        version = highest.get((environment, current.spec.application))
        return version is not None and version_order(version) > version_order(current.spec.version)

    def _is_unused(self, change: ChangeRequest, highest: Mapping[_Target, str | None]) -> bool:
        """Whether the change is not needed, and would not be drafted again."""
        release = change.spec.release
        if _change_is_needed(change) or change.spec.releases:
            return False
        return not release or all(self._is_replaced(release, name, highest) for name in change.spec.environments)


def latest_promotions(into_target: Iterable[Promotion], at_least: int = 0) -> list[Promotion]:
    """Return the promotions into a target that stay whatever their age: the latest ones, and up to two rollbacks.

    For the risk of a change, a rollback has tested all releases before it, except the one to which it returns. So the
    last one stays, and the last one to another release.
    """
    started = sorted((each for each in into_target if each.status.execution is not None), key=start_order)
    rollbacks = [
        each for each in started if each.spec.action is Action.ROLLBACK and each.status.phase in DEPLOYED_PHASES
    ]
    to_others = [each for each in rollbacks if each.spec.release_ref.name != rollbacks[-1].spec.release_ref.name]
    return [*to_others[-1:], *rollbacks[-1:], *started[-max(KEPT_PROMOTIONS, at_least) :]]


def rolled_back(into_target: Sequence[Promotion], releases: Mapping[str, Release]) -> list[Outcome]:
    """The deployments of ``releases`` that a rollback among these promotions has undone."""
    rollbacks = [each for each in into_target if each.rolls_back]
    if not rollbacks:
        return []
    known = {name: releases[name] for each in into_target if (name := each.spec.release_ref.name) in releases}
    history = History(rollbacks[0].spec.environment_ref.name, into_target, known)
    return [outcome for each in rollbacks for outcome in history.undone_by(each) if outcome.release in releases]


def removal_is_needed(p: Promotion, in_environment: Iterable[Promotion]) -> bool:
    """Whether a removal must stay, because without it an older promotion would seem to be running."""
    return p.spec.action is Action.REMOVE and any(start_order(other) < start_order(p) for other in in_environment)


def _is_older(obj: Promotion | ChangeRequest, before: datetime) -> bool:
    """Whether the object ended before ``before``. Objects synced by a GitOps tool stay: it would create them again."""
    ended = ended_at(obj)
    return obj.status.has_ended and ended is not None and ended < before and not is_managed(obj.metadata)


def is_managed(meta: Meta) -> bool:
    """Whether Argo CD, Flux, or Helm would create the object again."""
    keys = (*meta.labels, *meta.annotations)
    return any(key == _INSTANCE or key.partition("/")[0] in _MANAGERS for key in keys)


def _change_is_needed(change: ChangeRequest) -> bool:
    """Whether the change is still needed: it is open, has debts, or counts as a use of a StandardChange."""
    return is_open_or_owes(change) or has_lapsed_debts(change) or change.spec.standard_change_ref is not None


def may_explain_differences(change: ChangeRequest, environments: Iterable[Environment]) -> bool:
    """Whether it lists edits by hand that may still be there. Without it, they would be found as unauthorized anew."""
    status = change.status
    has_work = any(write.difference for opening in status.openings or () for write in opening.writes)
    has_findings = any(each.settled is None for each in status.findings)
    own = (each for each in environments if each.metadata.name in change.spec.environments)
    return (has_work or has_findings) and any(map(_differs, own))


def _differs(environment: Environment) -> bool:
    matches = find(environment.status.conditions, reasons.LIVE_OBJECTS_MATCH)
    return bool(environment.status.drift) or (matches is not None and matches.status != "True")


def has_lapsed_debts(change: ChangeRequest) -> bool:
    """Whether tests were never made up for. An emergency that rolls back to its release owes them again."""
    return any(each.lapsed and each.release is None for each in change.status.debts)


def changes_used(promotion: Promotion) -> tuple[str | None, ...]:
    """The change under which it ran, and the one that it asks for."""
    change_ref = promotion.spec.change_request_ref
    return promotion.status.change, change_ref.name if change_ref else None
