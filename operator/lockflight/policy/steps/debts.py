"""Builds the steps with which an emergency makes up for the gates that it has skipped.

For example, a hotfix that went straight to production still has to be promoted to UAT, and signed off there.
"""

from collections.abc import Callable, Sequence
from datetime import datetime

from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import Debt
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.release import Release
from lockflight.policy.changes.debts import debt_title, in_working_order, lost_release_digest
from lockflight.policy.changes.lapsed_debts import same_debts
from lockflight.policy.common.steps import step, under_way
from lockflight.policy.gates import GATES
from lockflight.policy.gates.gate import Bearing, Gate, Opening
from lockflight.policy.gates.in_advance.refusals import release_refusal
from lockflight.policy.releases.build_steps import attest
from lockflight.policy.releases.fixes.acceptance import undone_fixes
from lockflight.policy.releases.routes.automatic import ReleaseInStack
from lockflight.policy.releases.versions import version_order
from lockflight.policy.releases.way_ahead import environments_ahead
from lockflight.policy.steps.changes import with_news
from lockflight.policy.steps.closed_gates import bearing_of
from lockflight.policy.steps.destinations import (
    catching_up,
    runs_signed_off,
)
from lockflight.policy.steps.due_dates import DueDates
from lockflight.policy.steps.objects import Objects, look_up, release_named

_Passing = Callable[[ReleaseInStack, str, str], Sequence[NextStep]]


def _as_owed(found: NextStep, why: str) -> NextStep:
    """Return the step with the debt as its reason, followed by a failed earlier attempt if there was one."""
    return found.with_fields(why=f"{why}; {found.why}" if found.instead_of else why)


class DebtSteps:
    """Builds those steps. ``passing`` returns the steps with which a release passes one environment."""

    def __init__(self, objects: Objects, now: datetime, dates: DueDates, passing: _Passing) -> None:
        self._objects, self._now, self._dates, self._pass = objects, now, dates, passing

    def making_up(self, debt: Debt, change: ChangeRequest) -> Sequence[NextStep]:
        """The steps that make up for a skipped gate; none if only a reviewer can accept the debt.

        If a higher version runs by now, its steps count instead. If making up would displace a candidate that can go
        live, the step is to wait for that candidate, until the debt is due.
        """
        release = release_named(self._objects, change.metadata.namespace, debt.release or change.spec.release)
        if release is None or debt.environment is None:
            return ()
        if lost_release_digest(change, release.metadata.name, release):
            return ()
        why = f"change {change.metadata.name} was carried out in {debt.environment}, and still owes {debt_title(debt)}"
        steps: Sequence[NextStep] = ()
        if (successor := self._successor(release, debt.environment)) is not None:
            return self._owed_by(successor, debt)
        if debt.upstream is not None and runs_signed_off(release, debt.upstream):
            steps = [catching_up(release, debt.upstream)]
        elif debt.upstream is not None and debt.gate == Bypass.SIGN_OFFS:
            steps = self._pass(self._objects.in_stack(release), debt.upstream, debt.environment)
        elif debt.upstream is not None:
            steps = self._passing_skipped(release, debt.upstream, debt.environment)
        elif debt.evidence:
            steps = [attest(release, kind) for kind in debt.evidence]
        elif (
            (gate := GATES.get(debt.gate))
            and gate.opens_by is Opening.TIME
            and gate.skip
            and gate.skip.is_settled_once_open
        ):
            steps = self._until_open(gate, release, debt.environment, change)
        if any(each.action is StepAction.END for each in steps):
            return ()
        candidate = next((each.displaces for each in steps if each.displaces), None)
        if candidate and self._can_go_live(release.metadata.namespace, candidate, debt.environment):
            # Its test settles the debt, and must not be cut short for that.
            what = f"{candidate} to go live, whose tests can settle what change {change.metadata.name} owes"
            steps = [step(StepAction.WAIT, None, what, change, why=why, at=debt.due_by)] * (self._now < debt.due_by)
        return [
            self._dates.dated(_as_owed(each, with_news(why, release)) if each.action.needs_people else each, release)
            for each in steps
            if each.action is not StepAction.RAISE_CHANGE
        ]

    def _can_go_live(self, stack: str, name: str, environment: str) -> bool:
        """Whether the environment neither refuses that release, nor holds it back for what it would undo."""
        candidate = release_named(self._objects, stack, name)
        inputs = self._objects.planned(candidate, environment) if candidate else None
        if inputs is None or release_refusal(inputs, self._now) is not None:
            return False
        return not any(each.blocks for each in undone_fixes(inputs, self._now))

    def _successor(self, release: Release, name: str) -> Release | None:
        """The higher version that runs in the environment instead."""
        stack = release.metadata.namespace
        environment = look_up(self._objects, "Environment", stack, name)
        targets = environment.targets_of(release.spec.application) if isinstance(environment, Environment) else ()
        running = (release_named(self._objects, stack, each.release) for each in targets)
        lowest = min(filter(None, running), key=lambda each: version_order(each.spec.version), default=release)
        return lowest if version_order(lowest.spec.version) > version_order(release.spec.version) else None

    def _owed_by(self, successor: Release, debt: Debt) -> Sequence[NextStep]:
        """Return the steps for the same debt of the higher version that runs now, which settle this one too."""
        return [
            found
            for change in self._objects.in_stack(successor).changes
            for same in in_working_order(same_debts(debt, [change]))
            if same.settled_by is None
            for found in self.making_up(same, change)
        ]

    def _passing_skipped(self, release: Release, skipped: str, destination: str) -> Sequence[NextStep]:
        """The steps in the first environment that the release needs in order to pass the one that it has skipped."""
        inputs = self._objects.planned(release, skipped)
        first = next(iter(environments_ahead(inputs, self._now)), skipped) if inputs else skipped
        return self._pass(self._objects.in_stack(release), first, destination)

    def _until_open(self, gate: Gate, release: Release, destination: str, change: ChangeRequest) -> Sequence[NextStep]:
        """The wait for a time that is owed, or else the steps that get the release running upstream."""
        if (inputs := self._objects.planned(release, destination)) is None:
            return ()
        verdict, what = gate.evaluate(inputs, self._now), f"the {gate.delay} that change {change.metadata.name} owes"
        if verdict.retry_at is not None:
            return [step(StepAction.WAIT, None, what, change, why=verdict.message, at=verdict.retry_at)]
        if bearing_of(verdict) is Bearing.CANNOT_BE_MADE_UP:
            return ()
        upstream = () if verdict.open else inputs.effective.promotes_from
        missing = (name for name in upstream if not runs_signed_off(release, name))
        steps = [each for name in missing for each in self._passing_skipped(release, name, destination)]
        return steps or [under_way(what, change, verdict.message)]
