"""Saves the logs of verifications, and the log of the pod that failed, before the rollback deletes that pod.

Logs may contain personal data, so from tier UAT on, or in a guarded namespace, they go into a Secret there instead of
the status. Whatever a container has printed gets into a status only through ``keep_log``.
"""

import base64
from contextlib import suppress
from typing import Final

from lockflight.api.address import namespace_in
from lockflight.api.failure_log import FAILURE_LOGS, FailureLog, StoredLog
from lockflight.api.promotion import Action
from lockflight.policy.plans.adoption import withholds_secrets
from lockflight.policy.plans.model import Ref
from lockflight.policy.targets.health.failure_logs import stays_in_target
from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import ReadsLogs
from lockflight.workflow.targets.deployers.failure_log import ContainerLog, read_failure_log, without_secrets
from lockflight.workflow.targets.deployers.run import PlannedRun, Run, apply_options
from lockflight.workflow.targets.deployers.start_problems import Awaited, read_start_problems

LOG_LIMIT: Final = 4096
"""Number of characters of a log that are kept."""


async def keep_log(run: Run, log: str, *, key: str, title: str) -> tuple[str, StoredLog | None]:
    """Return the log's masked end for the status or, if it must stay in the namespace, store it and say where."""
    text = log_tail(run.shown(log))
    if not text or not stays_in_target(run.effective.spec.tier if run.effective else None, run.deps.options.guarded):
        return text, None
    with suppress(PortError):
        await _store_in_target(run, key, f"{run.promotion.metadata.name}: {title}\n{text}\n")
        return "", StoredLog(target=run.namespace, secret_key=key)
    return "", None


async def without_secrets_of_charts(run: PlannedRun, log: str) -> str:
    """Mask what only Helm's storage knows, such as generated passwords. Returns nothing if that cannot be read."""
    try:
        for component in run.planned.plan.components if log else ():
            approval = run.planned.approved.get(component.name)
            if approval is None or any(obj.get("kind") == "Secret" for obj in approval.of(1).planned):
                log = await without_secrets(run.deps, Awaited(run.namespace, component.helm_release), log, {})
    except PortError:
        return ""
    return log


def log_tail(log: str) -> str:
    """The end of a log, as much as status can hold, from the beginning of a line if possible."""
    if len(log) <= LOG_LIMIT:
        return log
    end = log[-LOG_LIMIT + 2 :]
    first, newline, complete_lines = end.partition("\n")
    return f"…\n{complete_lines if newline and complete_lines else first}"


async def keep_failure_log(run: Run) -> None:
    """Put the log into the new status, or say there where it is. No error of this holds up the rollback."""
    knows_secret_values = not (withholds_secrets(run.release) if isinstance(run, PlannedRun) else run.may_quote_secrets)
    if not knows_secret_values or not isinstance(run.deps.target, ReadsLogs):
        return
    found = await _read(run) or run.log_of_job
    if found is None:
        return
    log = FailureLog(pod=found.container.pod_name, container=found.container.name)
    text, stored = await keep_log(run, found.text, key=run.application, title=f"container {log.container} of {log.pod}")
    if text or stored:
        log = log.with_fields(target=stored.target, secret_key=stored.secret_key) if stored else log
        run.status = run.status.with_fields(failure_log=log.with_fields(text=text or None))


async def _read(run: Run) -> ContainerLog | None:
    action = "rollback" if run.promotion.spec.action is Action.ROLLBACK else "upgrade"
    for component in (each for each in run.status.components if each.numbers):
        unawaited = apply_options(run.effective).no_wait_for
        awaited = Awaited(run.namespace, component.helm_release, action, no_wait_for=unawaited)
        with suppress(PortError):
            if found := await read_failure_log(run.deps, awaited, await read_start_problems(run.deps, awaited)):
                return found
    return None


async def _store_in_target(run: Run, key: str, text: str) -> None:
    """Write the log into the target's Secret for logs, under a key of its own, which leaves other logs alone."""
    metadata = {"name": FAILURE_LOGS, "namespace": namespace_in(run.namespace)}
    data = {key: base64.b64encode(text.encode()).decode()}
    await run.fence()
    await run.deps.target.apply_object(run.namespace, {"apiVersion": "v1", "kind": "Secret", "metadata": metadata})
    await run.deps.target.patch_object(run.namespace, Ref("v1", "Secret", FAILURE_LOGS), {"data": data})
