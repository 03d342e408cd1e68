"""Keep the log that explains a failure, before the rollback deletes its pod."""

import base64
from contextlib import suppress

from lockflight.api.address import namespace_in
from lockflight.api.common import Tier
from lockflight.api.failure_log import FAILURE_LOGS, FailureLog
from lockflight.api.promotion import Action
from lockflight.policy.plans.adoption import withholds_secrets
from lockflight.policy.terms.plan import Ref
from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import ReadsLogs
from lockflight.workflow.helm.failure_log import ContainerLog, read_failure_log
from lockflight.workflow.helm.run import PlannedRun, Run, apply_options
from lockflight.workflow.helm.start_problems import Awaited, read_start_problems
from lockflight.workflow.promotion.verify import log_tail


async def keep_failure_log(run: Run) -> None:
    """Put the log into the new status, or say there where it is. No error of this holds up the rollback."""
    knows_secret_values = not (withholds_secrets(run.release) if isinstance(run, PlannedRun) else run.may_quote_secrets)
    if not knows_secret_values or not isinstance(run.deps.target, ReadsLogs):
        return
    found = await _read(run) or run.log_of_job
    if found is None:
        return
    log, text = (
        FailureLog(pod=found.container.pod_name, container=found.container.name),
        log_tail(run.shown(found.text)),
    )
    if run.effective is not None and run.effective.spec.tier is not Tier.PRODUCTION:
        run.status = run.status.with_fields(failure_log=log.with_fields(text=text))
        return
    with suppress(PortError):
        await _store_in_target(run, f"{run.promotion.metadata.name}: container {log.container} of {log.pod}\n{text}\n")
        run.status = run.status.with_fields(
            failure_log=log.with_fields(target=run.namespace, secret_key=run.application)
        )


async def _read(run: Run) -> ContainerLog | None:
    action = "rollback" if run.promotion.spec.action is Action.ROLLBACK else "upgrade"
    for component in (each for each in run.status.components if each.numbers):
        unawaited = apply_options(run.effective).no_wait_for
        awaited = Awaited(run.namespace, component.helm_release, action, no_wait_for=unawaited)
        with suppress(PortError):
            if found := await read_failure_log(run.deps, awaited, await read_start_problems(run.deps, awaited)):
                return found
    return None


async def _store_in_target(run: Run, text: str) -> None:
    """Each application has its own key, so that their failures do not replace each other."""
    metadata = {"name": FAILURE_LOGS, "namespace": namespace_in(run.namespace)}
    data = {run.application: base64.b64encode(text.encode()).decode()}
    await run.fence()
    await run.deps.target.apply_object(run.namespace, {"apiVersion": "v1", "kind": "Secret", "metadata": metadata})
    await run.deps.target.patch_object(run.namespace, Ref("v1", "Secret", FAILURE_LOGS), {"data": data})
