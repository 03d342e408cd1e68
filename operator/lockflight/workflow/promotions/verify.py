"""Verify what was applied: run the Helm tests and Jobs of the environment in the target namespace, in order."""

import asyncio
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import zip_longest

from lockflight.api import reasons
from lockflight.api.common import parse_duration, shortened
from lockflight.api.environment import HelmTest, Verification
from lockflight.api.failure_log import StoredLog
from lockflight.api.promotion import Action, VerificationStatus
from lockflight.policy.plans.model import Ref, deployer_user
from lockflight.policy.promotions.analysis.rules import margin_before_jobs, metric_verifications
from lockflight.policy.promotions.external_steps import external_verifications, pending_verification
from lockflight.policy.promotions.waves import next_wave
from lockflight.ports.errors import NotLeaderError, PortError, UnreachableError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.ports.operator import Severity
from lockflight.workflow.promotions.failure_log import keep_log, without_secrets_of_charts
from lockflight.workflow.targets.deployers.interrupted import record_repeated_hooks
from lockflight.workflow.targets.deployers.run import Failure, PlannedRun, succeeded, with_causes
from lockflight.workflow.targets.deployers.start_problems import Awaited


@dataclass(frozen=True, slots=True)
class _Result:
    """How a verification has ended. One without tests succeeds, so that it stops nothing, but it has not passed."""

    succeeded: bool
    message: str
    log: str = ""
    no_tests: bool = False
    stored_log: StoredLog | None = None


async def verify(run: PlannedRun) -> Failure | None:
    """Run the verifications that have not passed yet. Raises PortError if the cluster does not answer."""
    checks = own_checks(run)
    for check, next_one in zip_longest(checks, checks[1:]):
        if any(v.name == check.name and v.done for v in run.status.verification):
            continue
        if check.job is not None:
            await _wait_until_ranges_begin(run)
        result = await _run_until_passed(run, check)
        passed = result.succeeded and not result.no_tests
        aborted = not result.succeeded and run.running.aborted.is_set()
        result = replace(result, message=run.running.abort_message) if aborted else result
        ignored = result.no_tests or (check.ignores_failure and not aborted)
        unpassed = "Canceled" if aborted and run.running.gives_way_to else "Ignored" if ignored else "Failed"
        _record_result(run, check, "Passed" if passed else unpassed, result)
        if not passed and not ignored:
            text = result.message if aborted else f"verification {check.name} failed: {result.message}"
            return Failure(text, aborted=aborted)
        if next_one is not None:
            # Otherwise a long verification would run again if the process stops during the next one.
            await run.save(run.status.with_fields(verification=_with_started(run, next_one)))
    return None


async def _wait_until_ranges_begin(run: PlannedRun) -> None:
    """Delay a Job until the metrics queries cover its first requests, and no longer the previous release."""
    if run.promotion.spec.action is not Action.DEPLOY:
        return
    now = run.deps.clock.now()
    since = min((each.started_at for each in run.status.verification if each.started_at is not None), default=now)
    if (remaining := since + margin_before_jobs(run.effective.spec) - now) > timedelta():
        await run.deps.sleep_unless(run.running.aborted, remaining)


def _with_started(run: PlannedRun, check: Verification) -> tuple[VerificationStatus, ...]:
    """The status of every verification once ``check`` runs."""
    running = {"state": "Running", "started_at": run.deps.clock.now()}
    return tuple(
        row.with_fields(**running) if (row.name, row.state) == (check.name, "Pending") else row
        for row in run.status.verification
    )


async def _run_until_passed(run: PlannedRun, check: Verification) -> _Result:
    """Run a verification until it passes or has no attempts left. Each further attempt is written to status first."""
    max_attempts = (check.helm_test or check.job or HelmTest()).attempts
    while True:
        if run.running.aborted.is_set():
            return _Result(succeeded=False, message=run.running.abort_message)
        row = next(v for v in run.status.verification if v.name == check.name)
        await run.fence()
        result = await _run_check(run, check, row.attempt)
        if result.no_tests:
            return result
        message, key = run.shown(result.message), f"{run.application}.{check.name}"
        log = await without_secrets_of_charts(run, result.log)
        log, stored = await keep_log(run, log, key=key, title=f"verification {check.name}")
        earlier = f"{row.message}; " if row.message else ""
        if result.succeeded or row.attempt >= max_attempts or run.running.aborted.is_set():
            counted = f"attempt {row.attempt} of {max_attempts}" if max_attempts > 1 else ""
            last = ": ".join(filter(None, (counted, message or ("passed" if counted else ""))))
            return replace(result, message=earlier + last, log=log, stored_log=stored)
        failed = shortened(f"{earlier}attempt {row.attempt} of {max_attempts} failed: {message}")
        next_attempt = row.with_fields(attempt=row.attempt + 1, message=failed, log=log, stored_log=stored)
        rows = tuple(next_attempt if v.name == check.name else v for v in run.status.verification)
        await run.save(run.status.with_fields(verification=rows))
        run.deps.events.emit(run.promotion, Severity.WARNING, reasons.VERIFICATION_REPEATED, f"{check.name}: {failed}")


async def _run_check(run: PlannedRun, check: Verification, attempt: int) -> _Result:
    """Run a verification once."""
    subject = f"verification {check.name}"
    if check.helm_test is not None:
        return await _run_helm_tests(run, parse_duration(check.helm_test.timeout), subject)
    if check.job is None:
        return _Result(succeeded=False, message=f"verification {check.name} has neither helmTest nor job")
    template = check.job.template.dump()
    if template["spec"].get("completions") == 0:
        # Kubernetes would call this Job complete without starting a pod.
        return _Result(succeeded=True, message="nothing ran, because its Job has completions: 0", no_tests=True)
    name, timeout = _job_name(run, check, attempt), parse_duration(check.job.timeout)
    try:
        await run.deps.target.run_job(run.namespace, name, template, timeout)
        awaited = Awaited(run.namespace, action="test", refs=[Ref("batch/v1", "Job", name)])
        job = await with_causes(run, awaited, _job_result_unless_aborted(run, name, timeout), subject)
    except UnreachableError, NotLeaderError:
        # Not the fault of the release: the execution is resumed.
        raise
    except PortError as error:
        message = f"Job {name} could not be run by {deployer_user(run.namespace)}: {error}"
        return _Result(succeeded=False, message=message)
    return _Result(succeeded(job), job.message, job.log)


def _job_name(run: PlannedRun, check: Verification, attempt: int) -> str:
    """A name that no other verification has: a Job that exists is not created again, and its result counts."""
    start = check.name[:30]
    alike = [each.name for each in own_checks(run) if each.job is not None and each.name[:30] == start]
    number = f"-{index + 1}" if (index := alike.index(check.name)) else ""
    return f"lockflight-{start}{number}-{run.promotion.metadata.uid[:8]}" + (f"-{attempt}" if attempt > 1 else "")


async def _run_helm_tests(run: PlannedRun, timeout: timedelta, subject: str) -> _Result:
    logs: list[str] = []
    untested: list[str] = []
    for component in run.planned.plan.components:
        async with run.slot(unless_aborted=True):
            if run.running.aborted.is_set():
                return _Result(succeeded=False, message=run.running.abort_message)
            run.running.helm_release = (run.namespace, component.helm_release)
            try:
                tests = run.deps.helm.test(run.namespace, component.helm_release, timeout)
                result = await with_causes(run, Awaited(run.namespace, component.helm_release, "test"), tests, subject)
            finally:
                run.running.helm_release = None
        await record_repeated_hooks(run, component.helm_release, result.repeated_hooks)
        logs += [f"= {component.helm_release}\n{result.log}"] if result.log else []
        if not succeeded(result):
            message = f"helm test {component.helm_release}: {result.message}"
            return _Result(succeeded=False, message=message, log="\n".join(logs))
        untested += [component.helm_release] if result.no_tests else []
    if len(untested) == len(run.planned.plan.components):
        message = "nothing ran, because no component has a Pod or Job with the annotation helm.sh/hook: test"
        return _Result(succeeded=True, message=message, no_tests=True)
    message = f"passed, but there are no tests in {', '.join(untested)}" if untested else ""
    return _Result(succeeded=True, message=message, log="\n".join(logs))


async def _job_result_unless_aborted(run: PlannedRun, name: str, timeout: timedelta) -> HelmResult:
    job = asyncio.ensure_future(run.deps.target.job_result(run.namespace, name, timeout))
    abort = asyncio.ensure_future(run.running.aborted.wait())
    try:
        await asyncio.wait({job, abort}, return_when=asyncio.FIRST_COMPLETED)
        if not job.done():
            return HelmResult(HelmOutcome.CANCELED, run.running.abort_message)
        ended = job.result()
        return HelmResult(
            HelmOutcome.SUCCEEDED if ended.succeeded else HelmOutcome.FAILED, ended.message, log=ended.log
        )
    finally:
        job.cancel()
        abort.cancel()


def _record_result(run: PlannedRun, check: Verification, state: str, result: _Result) -> None:
    change = {
        "state": state,
        "finished_at": run.deps.clock.now(),
        "message": shortened(result.message),
        "log": result.log,
        "stored_log": result.stored_log,
        "no_tests": result.no_tests or None,
    }
    rows = tuple(v.with_fields(**change) if v.name == check.name else v for v in run.status.verification)
    run.status = run.status.with_fields(verification=rows)


def verification_rows(run: PlannedRun, now: datetime) -> tuple[VerificationStatus, ...]:
    """Return the status of every verification. A new one is Pending, or Running if it is the first test or Job."""
    recorded = {row.name: row for row in run.status.verification}
    own = [
        recorded.get(check.name)
        or (
            VerificationStatus(name=check.name, state="Pending")
            if index
            else VerificationStatus(name=check.name, state="Running", started_at=now)
        )
        for index, check in enumerate(own_checks(run))
    ]
    external = [
        recorded.get(name) or pending_verification(name, check)
        for name, check in external_verifications(run.promotion, run.effective)
        # Others verify the release once it runs in all clusters.
        if next_wave(run.status) is None
    ]
    measured = [
        recorded.get(name) or VerificationStatus(name=name, state="Pending")
        for name, _ in metric_verifications(run.effective.spec)
        if run.promotion.spec.action is Action.DEPLOY
    ]
    return (*own, *measured, *external)


def own_checks(run: PlannedRun) -> tuple[Verification, ...]:
    """The Helm tests and Jobs."""
    exit_rules = run.effective.spec.exit
    return tuple(check for check in exit_rules.verification if check.helm_test or check.job) if exit_rules else ()
