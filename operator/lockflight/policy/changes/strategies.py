"""Which rollback strategies can take back a deployment. Gate RollbackPlan, changes, and advice all ask here."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import Strategy
from lockflight.api.promotion import Action
from lockflight.policy.environments.running import TargetHistory
from lockflight.policy.environments.way_back import WayBack, way_back
from lockflight.policy.snapshot import Snapshot
from lockflight.policy.terms.plan import Plan
from lockflight.policy.terms.verdicts import Verdict, waiting

_ADVICE: Final = {
    Strategy.HELM_ROLLBACK: "use HelmRollback",
    Strategy.UNINSTALL: "use Uninstall for a first deployment",
    Strategy.MANUAL: "use RollForward, Restore, or Manual",
}


@dataclass(frozen=True, slots=True)
class Reversal:
    """What decides how a deployment to one target can be taken back."""

    way: WayBack
    is_empty: bool
    """Whether Helm's history has no revision at all."""
    irreversible: Sequence[str]
    removes: bool
    adopts: bool = False

    @classmethod
    def of(
        cls,
        history: TargetHistory,
        undoing: Collection[str],
        irreversible: Sequence[str],
        *,
        removes: bool,
        adopts: bool = False,
    ) -> "Reversal":
        """``undoing`` are the UIDs of the promotions that would be taken back."""
        return cls(way_back(history, undoing=undoing), not history.revisions, irreversible, removes, adopts)

    def objection(self, strategy: Strategy) -> Verdict | None:
        """A verdict against a strategy, whose message follows its name; None if it is possible."""
        is_first = not any(self.way.revisions.values())
        match strategy:
            case Strategy.HELM_ROLLBACK | Strategy.UNINSTALL if self.adopts:
                return waiting(reasons.NO_ROLLBACK_TARGET, "but an adoption deploys nothing that Helm could take back")
            case Strategy.HELM_ROLLBACK | Strategy.UNINSTALL if self.irreversible:
                cause = "Helm cannot undo a removal" if self.removes else "reversible: false"
                return waiting(reasons.IRREVERSIBLE, f"which cannot roll back {', '.join(self.irreversible)} ({cause})")
            case Strategy.HELM_ROLLBACK if self.is_empty:
                return waiting(reasons.FIRST_DEPLOYMENT, "but nothing runs here yet")
            case Strategy.HELM_ROLLBACK if is_first:
                return waiting(reasons.NO_ROLLBACK_TARGET, "but Helm's history has no revision that was verified here")
            case Strategy.HELM_ROLLBACK if self.way.obstacle is not None:
                return waiting(
                    reasons.IRREVERSIBLE if self.way.irreversible else reasons.NO_ROLLBACK_TARGET,
                    f"which would return to what was last verified here, but {self.way.obstacle}",
                )
            case Strategy.UNINSTALL if not is_first:
                return waiting(reasons.NOT_FIRST_DEPLOYMENT, "which would remove the release that runs here")
            case _:
                return None


def reversal_of(s: Snapshot) -> Reversal:
    """How a promotion can be taken back in the cluster of the snapshot."""
    declared = tuple(s.release.spec.irreversible()) if s.release else ()
    return Reversal.of(
        TargetHistory.of(s),
        {s.promotion.metadata.uid},
        s.plan.irreversible if isinstance(s.plan, Plan) else declared,
        removes=s.promotion.spec.action is Action.REMOVE,
        adopts=s.adopts,
    )


def advised_strategy(targets: Collection[Reversal]) -> Strategy:
    """A strategy that all targets accept. It never uninstalls what somebody else has installed."""
    by_helm = Strategy.UNINSTALL if all(each.is_empty for each in targets) else Strategy.HELM_ROLLBACK
    return Strategy.MANUAL if any(each.objection(by_helm) for each in targets) else by_helm


def refuse_strategy(
    strategy: Strategy, field: str, target: Reversal, others: Iterable[Reversal] = ()
) -> Verdict | None:
    """A verdict if the strategy is impossible in ``target``. Its advice also holds in the ``others``."""
    objection = target.objection(strategy)
    if objection is None:
        return None
    advice = _ADVICE[advised_strategy([target, *others])]
    return waiting(objection.reason, f"{field} has strategy {strategy}, {objection.message}: {advice}")
