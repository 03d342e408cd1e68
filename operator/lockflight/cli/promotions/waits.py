"""Waits, for pipelines, until a promotion's step is open, it can be signed off, or a release runs in an environment."""

from collections.abc import Callable
from datetime import timedelta
from functools import cache
from itertools import product

from lockflight.api import reasons
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.cli.app import App
from lockflight.insight.promotions.view import current_result
from lockflight.insight.steps.wording import describe_standstill, describe_wait
from lockflight.operations.common.errors import CliError, NotFoundError
from lockflight.operations.common.objects import get, list_all, wait_for
from lockflight.operations.common.reading import releases_behind
from lockflight.operations.promotions.next_steps import Standstills
from lockflight.operations.releases.builds import list_for_application
from lockflight.policy.common.object_names import promotion_name
from lockflight.policy.releases.routes.expected import may_take_a_route
from lockflight.writers.notes import Progress

_LEFT_TO_PEOPLE = (reasons.NOT_AUTOMATIC, reasons.HELD)


def wait_for_step(app: App, name: str, step: str, timeout: timedelta) -> Promotion:
    """The promotion, once the result of that step or verification can be reported. Raises CliError."""
    return _wait_until(app, name, timeout, lambda each: is_step_open(each, step), f"step {step} of {name} is not open")


def is_step_open(promotion: Promotion, step: str) -> bool:
    """Whether the step's result can be reported now. Raises CliError if that is over, or will never be."""
    name, status = promotion.metadata.name, promotion.status
    row = next((row for row in status.steps if row.name == step), None)
    external = next((row for row in status.verification if row.name == step and row.role), None)
    if (row is not None and row.state == "Authorized") or (external is not None and external.state == "Running"):
        return True
    if external is not None and external.state != "Pending":
        state = f"verification {step} is {external.state}"
    elif row is not None and (promotion.status.has_ended or row.state in ("Done", "Failed")):
        state = f"step {step} is {row.state}"
    elif promotion.status.has_ended or (row is None and status.phase is Phase.AWAITING_SIGN_OFF):
        state = (status.execution is None and current_result(promotion)) or f"it has no step {step}"
    else:
        return False
    msg = f"promotion {name} is {status.phase}: {state}"
    raise CliError(msg)


def wait_for_sign_off(app: App, name: str, timeout: timedelta) -> Promotion:
    """The promotion, once it can be signed off or has succeeded. Raises CliError."""

    def is_reached(promotion: Promotion) -> bool:
        if promotion.status.has_ended and promotion.status.phase is not Phase.SUCCEEDED:
            msg = f"promotion {name} is {promotion.status.phase}: {current_result(promotion)}"
            raise CliError(msg)
        return promotion.status.phase in (Phase.AWAITING_SIGN_OFF, Phase.SUCCEEDED)

    return _wait_until(app, name, timeout, is_reached, f"{name} cannot be signed off yet")


def wait_until_running(app: App, name: str, environment: str, timeout: timedelta) -> frozenset[str]:
    """The result of ``deployments_so_far``, once the release runs there. Raises CliError."""
    get(app, Environment, environment)
    progress, standstills = Progress(""), Standstills(app)

    def look() -> frozenset[str] | None:
        release = get(app, Release, name)
        if any(each.name == environment and not each.running_since for each in release.status.environments):
            again = app.command(f"promote {name} --env {environment}")
            is_coming_back = any(
                each.spec.release_ref.name == name and not each.status.has_ended
                for each in _into(app, release, environment)
            )
            if not is_coming_back:
                msg = f"{name} no longer runs in {environment}: to test it there, run {again}"
                raise CliError(msg)
        if (deployments := deployments_so_far(app, release, environment)) is None:
            _check_way(standstills, release, environment)
            progress.report(_describe_release(app, release, f"is not verified in {environment} yet"))
        return deployments

    return wait_for(
        app, timeout, look, lambda: f"{name} is not verified in {environment} yet; see {app.command(f'why {name}')}"
    )


def deployments_so_far(app: App, release: Release, environment: str) -> frozenset[str] | None:
    """The UIDs of its application's promotions that have begun there; None unless the release runs there, verified."""
    begun = [each for each in _into(app, release, environment) if each.status.execution is not None]
    is_changing = any(each.status.is_executing for each in begun)
    deployment_records = (each for each in release.status.environments if each.digest == release.status.digest)
    runs = any(each.name == environment and each.running_since and each.verified_at for each in deployment_records)
    return frozenset(each.metadata.uid for each in begun) if runs and not is_changing else None


def _into(app: App, release: Release, environment: str) -> list[Promotion]:
    promotions = list_for_application(app, Promotion, release.spec.application)
    return [each for each in promotions if each.spec.environment_ref.name == environment]


def _wait_until(
    app: App, name: str, timeout: timedelta, is_reached: Callable[[Promotion], bool], not_yet: str
) -> Promotion:
    progress, standstills = Progress("it has not been evaluated yet"), Standstills(app)

    @cache
    def automatic() -> tuple[str, str] | None:
        """A pipeline can be faster than the automatic promotion, but should not wait for a typo."""
        pairs = product(releases_behind(app, name), list_all(app, Environment, app.namespace))
        names = ((release.metadata.name, to.metadata.name) for release, to in pairs)
        return next((each for each in names if promotion_name(*each) == name), None)

    def look() -> Promotion | None:
        try:
            current = get(app, Promotion, name)
        except NotFoundError:
            if (expected := automatic()) is None:
                raise
            release, environment = get(app, Release, expected[0]), expected[1]
            if (refusal := release.status.refusal_by(environment)) is not None:
                msg = f"promotion {name} is not created, because {environment} rejects it: {refusal.message}"
                raise CliError(msg) from None
            _check_way(standstills, release, environment)
            progress.report(f"the promotion does not exist yet, and {_describe_release(app, release, 'is on its way')}")
            return None
        if is_reached(current):
            return current
        if waits_for_upstream(current):
            release = get(app, Release, current.spec.release_ref.name)
            _check_way(standstills, release, current.spec.environment_ref.name)
        waits_for = describe_wait(current.status.next_steps, app.now())
        progress.report(f"{name} {waits_for}" if waits_for else current.status.waits_for or progress.last)
        return None

    return wait_for(app, timeout, look, lambda: f"{not_yet}: {progress.last}")


def waits_for_upstream(promotion: Promotion) -> bool:
    """Whether it has not started, because its release has yet to pass an earlier environment."""
    is_closed = any(each.reason == reasons.UPSTREAM_NOT_PASSED for each in promotion.status.gates)
    return is_closed and promotion.status.execution is None


def _describe_release(app: App, release: Release, otherwise: str) -> str:
    return f"{release.metadata.name} {describe_wait(release.status.next_steps, app.now()) or otherwise}"


def _check_way(standstills: Standstills, release: Release, environment: str) -> None:
    """Raise CliError if the release was refused or has failed on its way. Waiting for people is no error."""
    is_fix = may_take_a_route(release)
    for step in standstills.find(release, environment):
        # A fix may still skip that environment, or displace a higher version.
        may_get_past = is_fix and (step.environment != environment or step.reason == reasons.LOWER_VERSION)
        if step.reason not in _LEFT_TO_PEOPLE and not may_get_past:
            msg = f"{release.metadata.name} does not get to {environment}: {describe_standstill(step)}"
            raise CliError(msg)
