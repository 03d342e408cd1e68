"""What people do with a service. Each action ends when an honest user may expect it to be done."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import date, timedelta

from lockflight.api import reasons
from tests.comparing import compare_targets
from tests.tables.pasts.people import People, RefusedError
from tests.tables.pasts.service import IMAGE, LOG_LEVEL, Deployed, Service
from tests.workflow.reader import recommended_in

_TUESDAY, _THURSDAY = 1, 3
_EASTER_MONDAY = date(2027, 3, 29)


@dataclass(frozen=True)
class Done:
    """What the checks have to know about an action."""

    change: str | None = None
    route: str = ""
    plan: Mapping | None = None
    """As approvers saw it. Without one, production has to be as it was."""
    intended: Mapping[str, str] = field(default_factory=dict)
    """The fields of the Deployment that the author has changed. Only a deployment has any."""


ACTIONS: dict[str, Callable[[People], Awaitable[Done]]] = {}


def action(play):
    ACTIONS[play.__name__] = play
    return play


@action
async def train(people: People, meanwhile=None, **spec) -> Done:
    service = people.service
    version, day = service.next_minor(), service.next_train()
    release = await people.build(version, **spec)
    await _test_in(people, release, "integration", "system-test")
    await service.until(str(day - timedelta(weeks=1)))
    await _test_in(people, release, "uat")
    done = await _approved(
        people, await people.raise_change(release, "train"), "train", {IMAGE: service.image_of(version)}
    )
    await people.promote(release, "production")
    if meanwhile:
        await meanwhile(day)
    await service.until(str(day), 11)
    await _is_live(people, release, version)
    return done


@action
async def standard_change(people: People) -> Done:
    service = people.service
    version = service.next_patch()
    release = await people.build(version)
    change = await people.raise_change(release, "standard")
    done = await _approved(people, change, "standard", {IMAGE: service.image_of(version)})
    await people.accept_rollbacks(change)
    await _test_in(people, release, "integration", "system-test", "uat")
    await people.promote(release, "production")
    await service.advance(hours=25)
    while service.clock.now().weekday() not in (_TUESDAY, _THURSDAY):
        await service.advance(days=1)
    await _is_live(people, release, version)
    return done


@action
async def hotfix(people: People) -> Done:
    service = people.service
    base, version = service.latest(), service.next_patch()
    release = await people.build_fix(version, base)
    done = await _approved(
        people, await people.raise_change(release, "hotfix"), "hotfix", {IMAGE: service.image_of(version)}
    )
    await _test_in(people, release, "system-test", "uat")
    await people.promote(release, "production")
    await service.advance(hours=25)
    await _is_live(people, release, version)
    service.hotfixes.append(release)
    return done


@action
async def emergency(people: People) -> Done:
    service = people.service
    base, version = service.latest(), service.next_patch()
    release, change = await people.raise_emergency(version, base)
    done = await _approved(people, change, "emergency", {IMAGE: service.image_of(version)})
    await _is_live(people, release, version, is_repair=True)
    service.hotfixes.append(release)
    return done


@action
async def new_values(people: People) -> Done:
    """Of the Environment, for the release that runs."""
    running = people.service.latest()
    await people.service.edit_environment("production", values={"logLevel": "debug"})
    done = await _approved(people, await people.raise_change(running.release, "values"), "values", {LOG_LEVEL: "debug"})
    await people.promote(running.release, "production")
    await lead_time(people.service)
    await _is_live(people, running.release, running.version)
    return done


@action
async def config_release(people: People) -> Done:
    base = people.service.latest()
    version = f"{base.version}+cfg.1"
    release = await people.build_config(version, base)
    done = await _approved(people, await people.raise_change(release, "values"), "values", {LOG_LEVEL: "debug"})
    await _test_in(people, release, "integration", "system-test", "uat")
    await people.promote(release, "production")
    await lead_time(people.service)
    await _is_live(people, release, version)
    return done


@action
async def failed_deployment(people: People) -> Done:
    service = people.service

    async def break_it(_):
        service.fail_next_deployment()

    try:
        await train(people, break_it)
    except RefusedError:
        if await service.phase(people.newest("Promotion")) == "RolledBack":
            return Done()
        raise
    raise AssertionError("the deployment has not failed")


@action
async def rollback(people: People) -> Done:
    """Days after the deployment, so that it needs a change of its own."""
    service, earlier = people.service, people.service.ran_before
    await people.raise_rollback(earlier.release if earlier else "payments-1.0.0")
    done = await _approved(people, people.newest("ChangeRequest"), "rollback")
    await has_succeeded(people, is_repair=True)
    assert service.production() == earlier.objects
    service.runs, service.ran_before = earlier, None
    return done


@action
async def revert_of_drift(people: People) -> Done:
    service = people.service
    before = service.production()
    service.scale_by_hand()
    await _compare(service)
    await people.revert_drift()
    await _compare(service)
    if not before or service.production() != before:
        raise RefusedError(await people.run("drift show --env production"))
    repair = service.helm.options[-1].repair
    assert service.tools or repair.objects == (f"Deployment/{service.helm_release}",), "more than the drift was applied"
    return Done()


@action
async def hold(people: People) -> Done:
    return await _stopped_train(people, people.hold, "unhold")


@action
async def hold_of_train(people: People) -> Done:
    return await _stopped_train(people, people.hold_train, "freeze lift")


@action
async def freeze(people: People) -> Done:
    return await _stopped_train(people, people.freeze, "freeze lift")


@action
async def removal(people: People) -> Done:
    service = people.service
    await people.raise_removal(service.latest().release)
    done = await _approved(people, people.newest("ChangeRequest"), "removal")
    await lead_time(service)
    await has_succeeded(people)
    assert service.production() == {}
    service.runs = service.ran_before = None
    return done


@action
async def removal_before_the_train(people: People) -> Done:
    """A release is approved for the train, and then the removal."""
    service, removals = people.service, []
    if service.runs is None:
        return await removal(people)

    async def retire(_):
        removals.append(await removal(people))

    try:
        await train(people, retire)
    except RefusedError:
        if not removals:
            raise
    assert service.production() == {}, "the train has brought it back"
    return removals[0]


async def lead_time(service: Service) -> None:
    """Three business days. One past ends on a holiday."""
    today = service.clock.now().date()
    days = 3 if today.weekday() <= _TUESDAY else 5
    await service.advance(days=days + (today == _EASTER_MONDAY), minutes=5)


async def has_succeeded(people: People, *, is_repair=False) -> None:
    """Only planned work may take the pause between clusters. Raises RefusedError."""
    service = people.service
    await service.advance(minutes=5)
    if len(service.places) > 1 and not is_repair:
        await service.advance(hours=2)
    promotion = people.newest("Promotion")
    if await service.phase(promotion) != "Succeeded":
        raise RefusedError(await people.why(promotion))


async def _is_live(people: People, release: str, version: str, *, is_repair=False) -> None:
    await has_succeeded(people, is_repair=is_repair)
    service = people.service
    service.runs, service.ran_before = Deployed(release, version, service.production()), service.runs


async def _approved(people: People, change: str, route: str, intended=None) -> Done:
    plans = (await people.service.status("ChangeRequest", change)).get("plans")
    if not plans:
        raise RefusedError(await people.why(change))
    await people.approve(change, "ecab" if route == "emergency" else "cab")
    return Done(change, route, plans[0], intended or {})


async def _test_in(people: People, release: str, *environments: str) -> None:
    """People promote it unless it has arrived by itself, and sign it off."""
    for environment in environments:
        promotion = people.newest("Promotion", environment)
        raw = await people.service.raw("Promotion", promotion) if promotion else None
        is_there = raw is not None and raw["spec"]["releaseRef"]["name"] == release
        gives_way = is_there and any(each["reason"] in reasons.GIVES_WAY for each in raw["status"].get("gates", ()))
        if not is_there or gives_way or raw["status"]["phase"] == "Rejected":
            await people.promote(release, environment)
        if role := {"system-test": "qa", "uat": "business"}.get(environment):
            await people.sign_off(environment, role)


async def _compare(service: Service) -> None:
    await service.advance(minutes=10)
    await compare_targets(service.process.deps)
    await service.settle()


async def _stopped_train(people: People, stop: Callable[[str], Awaitable[None]], way_out: str) -> Done:
    """It is stopped after its approval, and leaves once people do what ``why`` says."""
    service = people.service

    async def stop_and_resume(day):
        before = service.production()
        await stop(service.known_as or service.application)
        await service.until(str(day))
        assert service.production() == before, "it was not stopped"
        said = await people.why(people.newest("Promotion"))
        advice = [line for _, line in recommended_in(said, {"REASON": "Over"}) if way_out in line]
        assert advice, said
        await people.run(advice[0], "petra")
        await service.approve_rules()

    return await train(people, stop_and_resume)
