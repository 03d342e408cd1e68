"""Decides which strategies of a rollback plan, such as HelmRollback or Uninstall, can take back a deployment.

For example, HelmRollback is impossible for a first deployment. A ``Reversal`` has the facts about one target, as they
will be after the deployment, because that can take away the Helm history or the name that a rollback needs. Gate
RollbackPlan, drafts of changes, and covered rollbacks all ask here.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import Strategy
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Phase
from lockflight.api.release import Release
from lockflight.policy.history.helm import HelmHistory, target_history
from lockflight.policy.history.running_revisions import revisions_in_order
from lockflight.policy.history.way_back import WayBack, deployments_under_change, way_back
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.releases.services import service_of

_ADVICE: Final = {
    Strategy.HELM_ROLLBACK: "use HelmRollback",
    Strategy.UNINSTALL: "use Uninstall for a first deployment",
    Strategy.MANUAL: "use RollForward, Restore, or Manual",
}


@dataclass(frozen=True, slots=True)
class ImpossibleStrategy:
    """Why a strategy is impossible, with the reason that gate RollbackPlan gives."""

    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Reversal:
    """What decides how a deployment to one target can be taken back."""

    way: WayBack
    """The Helm revisions and the release to which a rollback would return."""
    is_empty: bool
    """Whether Helm's history has no revision at all."""
    irreversible: Sequence[str]
    removes: bool
    adopts: bool = False
    foreign: Sequence[str] = ()
    """The Helm releases that the deployment takes over from somebody else. Taking it back would uninstall them."""
    former_name: str | None = None
    """The application whose Helm releases the deployment takes over. No rollback leads to its releases."""
    moves_from: TargetStatus | None = None
    """What runs in the place from which the target has moved."""
    runs_in_other_clusters: bool = False
    """Whether other changes have deployed the application to other clusters of the environment."""
    has_verified: bool = False
    """Without Helm's history: whether the status says that something verified is in it."""
    cannot_return: str | None = None
    """Why today's cluster cannot hold the objects to which ``way`` leads."""
    is_unknown: bool = False
    """Whether something may run here that the environment has no record of."""

    @classmethod
    def of(  # noqa: PLR0913
        cls,
        history: HelmHistory,
        undoing: Collection[str],
        irreversible: Sequence[str],
        *,
        removes: bool,
        adopts: bool = False,
        deploys: Release | None = None,
        environment: Environment | None = None,
    ) -> Reversal:
        """Build it from Helm's history. ``undoing`` are the UIDs of the promotions that would be taken back.

        With ``deploys`` (their release) and the environment, it describes the state after that deployment.
        """
        installed = deploys.spec.helm_releases(history.environment) if deploys else None
        way = way_back(history, undoing=undoing, installed=installed)
        foreign = [
            name for name in sorted(installed or ()) if not way.revisions.get(name) and _is_foreign(history, name)
        ]
        has_earlier = any(each.promotion_uid not in undoing for each in history.revisions)
        is_unknown = bool(has_earlier and deploys and environment and environment.is_unknown(deploys.spec.application))
        reversal = cls(way, not history.revisions, irreversible, removes, adopts, foreign, is_unknown=is_unknown)
        return _with_surroundings(reversal, deploys, environment, undoing) if deploys and environment else reversal

    @classmethod
    def expected(cls, history: HelmHistory, deploys: Release, environment: Environment) -> Reversal:
        """Predict the facts without Helm's storage, from the environment's status for one cluster, as commands must."""
        shown, installed = history.shown, deploys.spec.helm_releases(history.environment)
        is_empty = is_target_empty(deploys, environment)
        before = history.releases.get(shown.release) if shown is not None and shown.verified_at else None
        before = before or next(iter(history.verified_releases()), None)
        # Clear ``higher_than``: a return to an old copy, or past a hotfix under test, is no fault in the order of
        # versions.
        way = WayBack({}) if is_empty else replace(way_back(history, before, installed=installed), higher_than=None)
        last = history.last_change()
        is_unverified = before is None and last is not None and last.status.phase in (Phase.FAILED, Phase.ABORTED)
        is_unknown = environment.is_unknown(deploys.spec.application)
        reversal = cls(
            way,
            is_empty,
            tuple(deploys.spec.irreversible()),
            removes=False,
            adopts=deploys.awaits_adoption,
            has_verified=not (is_empty or is_unverified),
            cannot_return="it is not known what runs here" if is_unknown else None,
            is_unknown=is_unknown,
        )
        return _with_surroundings(reversal, deploys, environment, ())

    def objection(self, strategy: Strategy) -> ImpossibleStrategy | None:
        """Return why the strategy is impossible, or None. The message continues "… has strategy X, "."""
        if strategy not in (Strategy.HELM_ROLLBACK, Strategy.UNINSTALL):
            return None
        if self.adopts:
            return ImpossibleStrategy(
                reasons.NO_ROLLBACK_TARGET, "but an adoption deploys nothing that Helm could take back"
            )
        if self.irreversible:
            cause = "Helm cannot undo a removal" if self.removes else "reversible: false"
            return ImpossibleStrategy(
                reasons.IRREVERSIBLE, f"which cannot roll back {', '.join(self.irreversible)} ({cause})"
            )
        objection = self._against_uninstall() if strategy is Strategy.UNINSTALL else self._against_helm_rollback()
        if objection is None and self.foreign:
            message = f"which would uninstall Helm release {', '.join(self.foreign)}, which somebody else has installed"
            return ImpossibleStrategy(reasons.NO_ROLLBACK_TARGET, message)
        return objection

    @property
    def _is_first(self) -> bool:
        return not self.has_verified and not any(self.way.revisions.values())

    def _against_uninstall(self) -> ImpossibleStrategy | None:
        if self.is_unknown:
            return ImpossibleStrategy(reasons.NOT_FIRST_DEPLOYMENT, "which would remove what may still run here")
        if not self._is_first:
            return ImpossibleStrategy(reasons.NOT_FIRST_DEPLOYMENT, "which would remove the release that runs here")
        if self.runs_in_other_clusters:
            return ImpossibleStrategy(
                reasons.NOT_FIRST_DEPLOYMENT, "which would also remove what runs in the other clusters"
            )
        return None

    def _against_helm_rollback(self) -> ImpossibleStrategy | None:
        way, before = self.way, self.way.release.metadata.name if self.way.release else "a deleted release"
        if self.is_empty:
            return ImpossibleStrategy(reasons.FIRST_DEPLOYMENT, "but nothing runs here yet")
        if self._is_first:
            problem = "but Helm's history has no revision that was verified here"
        elif way.lost and way.irreversible is None:
            problem = (
                f"but the deployment uninstalls Helm release {', '.join(way.lost)}, without which the adopted release "
                f"{before} cannot return"
            )
        elif obstacle := way.obstacle or self.cannot_return:
            problem = f"which would return to what was last verified here, but {obstacle}"
        elif self.former_name is not None:
            problem = f"but no rollback leads to the releases of application {self.former_name}, which it takes over"
        elif self.moves_from is not None and self.moves_from.release != before:
            problem = f"which would return to the old copy of {before}, not to {self.moves_from.release}, which runs"
        else:
            return None
        return ImpossibleStrategy(reasons.IRREVERSIBLE if way.irreversible else reasons.NO_ROLLBACK_TARGET, problem)


def _is_foreign(history: HelmHistory, helm_release: str) -> bool:
    """Whether somebody other than Lockflight has installed the oldest known revision of this Helm release."""
    return any(not oldest.promotion_uid for oldest in revisions_in_order(history.revisions, helm_release)[:1])


def _with_surroundings(
    reversal: Reversal, release: Release, environment: Environment, undoing: Collection[str]
) -> Reversal:
    """Add what Helm's history of one namespace does not show: a former name, a move, and other clusters."""
    application = release.spec.application
    elsewhere = (row for row in environment.targets_of(application) if not environment.concerns(row))
    return replace(
        reversal,
        former_name=next(iter(service_of(environment, release).takes_over), None),
        moves_from=environment.moving_from(application),
        runs_in_other_clusters=any(
            row.verified_at and row.promotion_uid not in undoing and not environment.has_moved(row) for row in elsewhere
        ),
    )


def is_target_empty(release: Release, environment: Environment) -> bool:
    """Whether Lockflight has installed nothing where the release would go in the selected cluster, under any name."""
    application = release.spec.application
    if environment.is_unknown(application):
        return False
    place = environment.target_namespace(application)
    rows = [row for row in environment.installed if row.namespace == place and not row.is_failed_installation]
    kept = (each for handover in environment.handovers_in(place) for each in handover.kept_running or ())
    existing = {each.helm_release for each in (*kept, *(each for row in rows for each in row.revisions))}
    is_taken = not existing.isdisjoint(release.spec.helm_releases(environment.metadata.name))
    return not is_taken and all(row.application != application for row in rows)


def reversal_of(s: PartialInput) -> Reversal:
    """How a promotion can be taken back in the cluster of the input."""
    declared = tuple(s.release.spec.irreversible()) if s.release else ()
    reversal = Reversal.of(
        target_history(s),
        s.request.own_uids | deployments_under_change(s),
        s.observed.plan.irreversible if isinstance(s.observed.plan, Plan) else declared,
        removes=s.request.action is Action.REMOVE,
        adopts=s.adopts,
        deploys=s.release if s.request.action is Action.DEPLOY else None,
        environment=s.environment,
    )
    return replace(reversal, cannot_return=if_read(s.observed.cannot_return, None))


def advised_strategy(targets: Collection[Reversal]) -> Strategy:
    """A strategy that all targets accept. It never uninstalls what somebody else has installed."""
    by_helm = Strategy.UNINSTALL if all(each.is_empty for each in targets) else Strategy.HELM_ROLLBACK
    return Strategy.MANUAL if any(each.objection(by_helm) for each in targets) else by_helm


def refuse_strategy(
    strategy: Strategy, field: str, target: Reversal, others: Iterable[Reversal]
) -> ImpossibleStrategy | None:
    """Why the strategy is impossible in ``target``, if it is. The advice also holds in the ``others``."""
    objection = target.objection(strategy)
    if objection is None:
        return None
    advice = _ADVICE[advised_strategy([target, *others])]
    if objection.reason == reasons.NO_ROLLBACK_TARGET and target.way.lost:
        advice = f"build a new version that keeps it (--release-name COMPONENT={target.way.lost[0]}), or {advice}"
    return ImpossibleStrategy(objection.reason, f"{field} has strategy {strategy}, {objection.message}: {advice}")
