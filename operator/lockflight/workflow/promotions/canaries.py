"""Follows a promotion's canaries (objects of Argo Rollouts or Flagger), and stops them when it is backed out.

Everything is judged from the live objects and the promotion's status, so another process can continue at any time. No
deployer waits for a canary: Helm cannot read a Rollout's status, Argo CD calls a paused one suspended, and people have
to decide in the middle of it. They resume or skip one by adding an attestation to the promotion, because that list is
already stamped with its author, checked, audited, and backed up.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.canaries import CanaryState, CanaryStatus
from lockflight.api.common import Manifest, format_duration, shortened
from lockflight.api.promotion import Action, Attestation, Promotion
from lockflight.policy.common.steps import add_command
from lockflight.policy.gates import evaluate_all
from lockflight.policy.history.history import History
from lockflight.policy.plans.model import Ref
from lockflight.policy.promotions.attesting import reports
from lockflight.policy.promotions.canaries import flagger, following
from lockflight.policy.promotions.canaries.progress import CanaryPatch, Goal, Progress
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.queue import CALENDAR_GATES
from lockflight.policy.promotions.status_text import describe_canary
from lockflight.policy.rules.tightening import image_registries
from lockflight.policy.targets.drift.canary_objects import is_canary
from lockflight.ports.errors import ConflictError, GoneError, RefusedError
from lockflight.ports.operator import Severity
from lockflight.workflow.audit import trail
from lockflight.workflow.changes.debts import owe_metrics
from lockflight.workflow.gates import gatherer
from lockflight.workflow.promotions.external import Pause
from lockflight.workflow.promotions.phases import permission_revoked
from lockflight.workflow.rules.approvals import ask_about
from lockflight.workflow.targets.deployers.run import CanaryRounds, Failure, PlannedRun, Run

POLL_INTERVAL: Final = timedelta(seconds=3)
HELD_POLL_INTERVAL: Final = timedelta(seconds=20)
"""For canaries that have waited for people for a while. A decision leads to a pass of its own."""
RECHECK_INTERVAL: Final = timedelta(minutes=1)
"""How often the gates and the pods are checked while a canary runs."""

_TOO_LATE_TO_START: Final = (reasons.FREEZE_STARTS_TOO_SOON, reasons.WINDOW_TOO_SHORT)
"""Reasons that do not hold back a paused canary, because they assume that a whole deployment lies ahead."""

Objects = Mapping[Ref, Manifest]


async def expect(run: PlannedRun, s: PartialInput, *, resumed: bool) -> None:
    """Write the canaries of the plan before anything is applied, so that they can be stopped even without the plan."""
    if resumed and run.status.canaries is not None:
        return
    canaries = following.initial_canaries(s, run.planned.plan)
    # What is refused here fails the promotion when it follows them.
    with suppress(RefusedError):
        if canaries and _history(run).before(run.promotion) is None:
            manifests = await asyncio.to_thread(_manifests, run)
            pods = (await run.deps.target.live(run.namespace, (), pods=True)).pods
            earlier = run.status.canaries or ()
            canaries = tuple(following.with_images_before(each, manifests, pods, earlier) for each in canaries)
        live = await _read_own(run, canaries)
        for canary in canaries:
            await _patch(run, canary, flagger.end_skipping(live.get(following.ref_of_canary(canary), {})))
    await run.save(run.status.with_fields(canaries=canaries or None))


def _manifests(run: PlannedRun) -> Sequence[Manifest]:
    """The canaries of the plan. Slow: call it in a thread."""
    approved = (each.of(revision) for each in run.planned.approved.values() for revision in (1, 2))
    return [obj for each in approved for obj in each.planned if is_canary(obj)]


async def follow(run: PlannedRun, applied: int) -> Failure | Pause | None:
    """Look at the canaries of the first ``applied`` components. Returns None if all are complete. Raises PortError."""
    components = {component.name for component in run.planned.plan.components[:applied]}
    names = [canary.name for canary in run.status.canaries or () if canary.component in components]
    if not names:
        return None
    if run.running.aborted.is_set():
        return Failure(f"{run.running.abort_message} during the canary", aborted=True)
    now = run.deps.clock.now()
    rounds = run.canary_rounds or CanaryRounds(next_at=now, recheck_at=now, changed_at=now)
    if now < rounds.next_at:
        return Pause(rounds.next_at)
    result = await _look(run, names, rounds, now)
    run.canary_rounds = rounds if isinstance(result, Pause) else None
    return result


async def _look(run: PlannedRun, names: Sequence[str], rounds: CanaryRounds, now: datetime) -> Failure | Pause | None:
    before = _current(run, names)
    live = await _read(run, before)
    rechecks = now >= rounds.recheck_at
    if rechecks:
        rounds.recheck_at, rounds.held_back = now + RECHECK_INTERVAL, {}
    for canary in before:
        if failure := await _advance(run, canary, live, rounds.held_back):
            return failure
    after = _current(run, names)
    has_moved = [(c.state, c.step) for c in before] != [(c.state, c.step) for c in after]
    if (rechecks or has_moved) and (failure := await _check_images(run, live)):
        return failure
    unfinished = [canary for canary in after if canary.state is not CanaryState.COMPLETED]
    if unfinished or has_moved:
        await _show(run, unfinished)
    if not unfinished:
        return None
    if rechecks and (revoked := await permission_revoked(run.deps, run.promotion)):
        return Failure(f"during the canary: {revoked}", summary="A gate closed during the canary")
    if has_moved or any(following.open_decisions(_latest(run), canary).entries for canary in unfinished):
        rounds.changed_at = now
    rounds.next_at = now + POLL_INTERVAL
    is_quiet = all(canary.state.is_held for canary in unfinished) and now >= rounds.changed_at + RECHECK_INTERVAL
    return Pause(now + HELD_POLL_INTERVAL if is_quiet else rounds.next_at)


async def _advance(run: PlannedRun, canary: CanaryStatus, live: Objects, held_back: dict[str, str]) -> Failure | None:
    """Note the progress of a canary, and carry out what was decided. ``held_back``: why it may not be resumed now."""
    is_rollback = run.promotion.spec.action is Action.ROLLBACK
    goal = Goal.RETURN if is_rollback else Goal.SKIP if canary.skipped_by else Goal.PROCEED
    progress, now = _judge(run, canary, live, goal), run.deps.clock.now()
    was_paused = canary.state is CanaryState.PAUSED
    canary = following.with_progress(canary, progress, cluster_of(run.namespace), run.effective.spec, run.timeout, now)
    _note(run, canary)
    if canary.state is CanaryState.ABORTED:
        return _failure(canary, "was aborted", canary.message)
    if canary.due_by is not None and now >= canary.due_by:
        what = "was not resumed" if canary.state is CanaryState.PAUSED else "made no progress"
        return _failure(
            canary, f"{what} by {canary.due_by:%Y-%m-%d %H:%MZ}", held_back.get(canary.name, canary.message)
        )
    if canary.state is CanaryState.PAUSED and not was_paused:
        steps = reports(run.promotion.with_fields(status=run.status.with_fields(canaries=(canary,))))
        message = add_command(_waits_for(run, canary), steps)
        run.deps.events.emit(run.promotion, Severity.NORMAL, reasons.CANARY_PAUSED, message)
    decision = None if canary.state.ended else await _decision(run, canary)
    if decision is not None and decision.result == "Failed":
        return _failure(canary, f"was aborted by {decision.by}", decision.comment or "")
    if decision is not None and decision.skip:
        await owe_metrics(run.deps, run.promotion, f"{decision.by} skipped the analysis of {canary.name}")
        # The intent is written before the next round acts on it.
        _note(run, canary.with_fields(skipped=True, skipped_by=decision.by))
    elif decision is not None:
        if canary.name not in held_back and (revoked := await permission_revoked(run.deps, run.promotion)):
            return Failure(f"during the canary: {revoked}", summary="A gate closed during the canary")
        if closed := held_back.get(canary.name) or await _calendar_is_closed(run):
            held_back[canary.name] = closed
            _note(run, canary.with_fields(message=shortened(f"resumed by {decision.by}, but {closed}", 1024)))
        else:
            progress = _judge(run, canary, live, Goal.RESUME)
    await _patch(run, canary, progress.patch)
    return None


def _failure(canary: CanaryStatus, what: str, detail: str) -> Failure:
    summary = f"{canary.name} {what}" + (f" at {canary.position}" if canary.position else "")
    return Failure(": ".join(filter(None, (summary, detail))), summary=summary)


async def _decision(run: PlannedRun, canary: CanaryStatus) -> Attestation | None:
    """Return people's decision to resume or skip the canary, if one counts. It is sealed before this returns."""
    promotion = _latest(run)
    ballot = following.open_decisions(promotion, canary)
    if not ballot.entries:
        return None
    counted, _ = ballot.evaluate_entries(await ask_about(run.deps, ballot, fresh=True))
    await trail.seal_promotion(run.deps, promotion)
    return following.strongest(counted)


async def _calendar_is_closed(run: PlannedRun) -> str:
    """Why nothing may begin now; empty if it may. What runs by itself continues, but resuming is a new beginning."""
    gate_input = (await gatherer.gather_fresh(run.deps, run.promotion)).gate_input
    verdicts = (each for each in evaluate_all(gate_input, run.deps.clock.now()) if each.gate in CALENDAR_GATES)
    closed = (each for each in verdicts if not each.verdict.open and each.verdict.reason not in _TOO_LATE_TO_START)
    return "; ".join(f"gate {each.gate} is closed: {each.verdict.with_command}" for each in closed)


async def check_images(run: Run) -> Failure | None:
    """Check the pods of the canaries once more, because the verification can take hours. Raises PortError."""
    try:
        return await _check_images(run, await _read_own(run, run.status.canaries or ()))
    except RefusedError as error:
        return Failure(run.shown(f"could not read the pods of the canaries: {error}"), summary="A request was refused")


def _history(run: Run) -> History:
    """Return the target's history without deleted promotions, whose plans, and so whose images, are unknown."""
    stack, name = run.promotion.metadata.namespace, run.promotion.spec.environment_ref.name
    return History(name, run.deps.store.promotions_into(stack, run.application, name))


async def _check_images(run: Run, live: Objects) -> Failure | None:
    if not live or run.effective is None:
        return None
    allowed = following.allowed_images(run.promotion, _history(run), run.effective.spec)
    if allowed is None:
        return None
    pods = (await run.deps.target.live(run.namespace, (), pods=True)).pods
    registries = image_registries(run.effective.spec)
    found = next(following.foreign_images(live.values(), pods, allowed, _started_at(run), registries), None)
    return Failure(found.readable, summary="A pod of a canary ran an image that was not approved") if found else None


async def _show(run: PlannedRun, unfinished: Sequence[CanaryStatus]) -> None:
    first = min(unfinished, key=lambda c: (c.state is not CanaryState.PAUSED, not c.state.is_held), default=None)
    await run.save(run.status.with_fields(waits_for=_waits_for(run, first) if first else run.deployer))


def _waits_for(run: Run, canary: CanaryStatus) -> str:
    meta, position = run.promotion.metadata, f" at {canary.position}" if canary.position else ""
    described = ": ".join(filter(None, (canary.name, describe_canary(canary))))
    if canary.state is CanaryState.WAITING and canary.due_by is not None:
        abort = f"lockflight -n {meta.namespace} abort {meta.name}"
        ending = f"; it is aborted at {canary.due_by:%Y-%m-%d %H:%MZ}, or now with {abort}"
        return shortened(described, 512 - len(ending)) + ending
    if canary.state is not CanaryState.PAUSED or canary.message or canary.due_by is None:
        return shortened(described, 512)
    return shortened(
        f"{canary.name} is paused{position}, and is aborted at {canary.due_by:%Y-%m-%d %H:%MZ} unless somebody with "
        f"role {canary.role} resumes it",
        512,
    )


async def begin_to_stop(run: Run) -> None:
    """Ask the controllers to take the traffic from the new version, before the rollback. Raises PortError."""
    unfinished = [canary for canary in run.status.canaries or () if not canary.state.ended]
    # What is refused here is reported by `settle`.
    with suppress(RefusedError):
        live = await _read(run, unfinished)
        for canary in unfinished:
            await _patch(run, canary, _judge(run, canary, live, Goal.STOP).patch)


async def settle(run: Run, goal: Goal) -> list[str]:
    """Wait until all canaries have reached the goal: stopped, or back at the earlier version. Raises PortError.

    Returns the problems.
    """
    reached = {component.name for component in run.status.components if component.state != "Pending"}
    canaries = [c for c in run.status.canaries or () if c.component in reached or c.state is not CanaryState.PENDING]
    problems = await _reach(run, canaries, goal)
    for canary in _current(run, [each.name for each in canaries]) if not problems else ():
        if not canary.state.ended:
            _note(run, following.aborted(canary, "the promotion was backed out"))
    return problems


async def _reach(run: Run, canaries: Sequence[CanaryStatus], goal: Goal) -> list[str]:
    deadline = run.deps.clock.now() + run.timeout
    task = "stop" if goal is Goal.STOP else "return to the previous version"
    while canaries:
        try:
            live = await _read(run, canaries)
            judged = [(canary, _judge(run, canary, live, goal)) for canary in canaries]
            for canary, progress in judged:
                await _patch(run, canary, progress.patch)
        except RefusedError as error:
            return [f"could not make the canaries {task}: {run.shown(str(error))}"]
        if goal is Goal.STOP:
            _note_completed(run, judged)
        unsettled = [(c, p) for c, p in judged if not _is_settled(p, goal, exists=following.ref_of_canary(c) in live)]
        if run.deps.clock.now() >= deadline:
            return [f"{c.name} did not {task} within {format_duration(run.timeout)}: {p.message}" for c, p in unsettled]
        canaries = [canary for canary, _ in unsettled]
        if canaries:
            run.deps.deployment_slots.give_back(run.promotion.metadata.uid)
            await run.save(run.status.with_fields(waits_for=f"{canaries[0].name} to {task}"))
            await run.deps.clock.sleep(POLL_INTERVAL)
    return []


def _note_completed(run: Run, judged: Sequence[tuple[CanaryStatus, Progress]]) -> None:
    """Mark the canaries that completed before they could be stopped: the new version has all traffic."""
    deployed = {component.name for component in run.status.components if component.state == "Deployed"}
    for canary, progress in judged:
        if progress.state is CanaryState.COMPLETED and canary.component in deployed and not canary.state.ended:
            message = "it was complete before it could be stopped"
            _note(run, canary.with_fields(state=progress.state, weight=100, due_by=None, pause=None, message=message))


def _is_settled(progress: Progress, goal: Goal, *, exists: bool) -> bool:
    is_reached = progress.state.ended if goal is Goal.STOP else progress.state is CanaryState.COMPLETED
    return not exists or (is_reached and progress.patch is None)


async def _read(run: Run, canaries: Sequence[CanaryStatus]) -> Objects:
    """Read the canaries, and then the objects that they refer to, so that those are at least as new."""
    own = await _read_own(run, canaries)
    related = tuple(dict.fromkeys(ref for obj in own.values() for ref in following.related(obj)))
    return {**own, **(await run.deps.target.live(run.namespace, related, pods=False)).objects} if related else own


async def _read_own(run: Run, canaries: Sequence[CanaryStatus]) -> Objects:
    refs = [*map(following.ref_of_canary, canaries)]
    return (await run.deps.target.live(run.namespace, refs, pods=False)).objects if refs else {}


def _judge(run: Run, canary: CanaryStatus, live: Objects, goal: Goal) -> Progress:
    progress = following.judge(canary, live, goal, _started_at(run))
    return replace(progress, message=run.shown(progress.message))


async def _patch(run: Run, canary: CanaryStatus, patch: CanaryPatch | None) -> None:
    if patch is None:
        return
    ref = following.ref_of_canary(canary)
    await run.fence()
    # The next round judges the object as it is then.
    with suppress(ConflictError, GoneError):
        await run.deps.target.patch_object(run.namespace, ref, patch.body, patch.subresource)


def _started_at(run: Run) -> datetime:
    return run.status.execution.started_at if run.status.execution else run.deps.clock.now()


def _latest(run: Run) -> Promotion:
    """The promotion with the decisions that people have added since it was last written."""
    return run.deps.store.promotion(run.promotion.metadata.uid) or run.promotion


def _current(run: Run, names: Sequence[str]) -> Sequence[CanaryStatus]:
    return [canary for canary in run.status.canaries or () if canary.name in names]


def _note(run: Run, canary: CanaryStatus) -> None:
    """Update the status of a canary. It is written with the next save."""
    canaries = tuple(canary if each.name == canary.name else each for each in run.status.canaries or ())
    run.status = run.status.with_fields(canaries=canaries)
