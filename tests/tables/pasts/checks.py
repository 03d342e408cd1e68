"""What has to hold in every cell. The right answers come from the live objects, never from Lockflight."""

import re
from pathlib import Path

from tests.tables.pasts.actions import ACTIONS, Done, has_succeeded
from tests.tables.pasts.pasts import PASTS, service_with
from tests.tables.pasts.people import WAYS, People, RefusedError
from tests.tables.pasts.service import DATABASE, ENVIRONMENTS, IMAGE, Deployed, Objects, Service, database_of
from tests.workflow.reader import recommended_in

_NOTHING_RUNS = re.compile(r"-|→|\S+ (rejected|rolled back)")
"""The board then shows at most the version that is coming, or has tried to."""


async def check_cell(past: str, action: str, way: str, folder: Path) -> None:
    service = await service_with(past, folder)
    people, before, earlier = WAYS[way](service), service.production(), service.runs
    is_ruled_out = action in PASTS[past].refuses
    try:
        done = await ACTIONS[action](people)
    except RefusedError as error:
        if not is_ruled_out:
            raise
        assert service.production() == before
        await _check_what_runs(service)
        await _check_advice(people, str(error))
        return
    assert not is_ruled_out, "it was not refused"
    _check_plan(done, before, service.production())
    await _check_what_runs(service)
    await _check_images(people)
    if done.intended:
        _check_intent(done, before, service)
        await _check_way_back(people, done, before, earlier)


def _difference(before: Objects, after: Objects) -> set[tuple]:
    found = {(name, "Added", None, None, None) for name in after.keys() - before}
    found |= {(name, "Removed", None, None, None) for name in before.keys() - after}
    for name in before.keys() & after:
        old, new = before[name], after[name]
        found |= {
            (name, "Changed", key, old.get(key), new.get(key)) for key in old | new if old.get(key) != new.get(key)
        }
    return found


def _check_plan(done: Done, before: Objects, after: Objects) -> None:
    """The cluster has changed as approvers were told."""
    changes = (done.plan or {}).get("changes", ())
    shown = {tuple(map(each.get, ("object", "how", "field", "old", "new"))) for each in changes}
    assert _difference(before, after) == shown


def _check_intent(done: Done, before: Objects, service: Service) -> None:
    """Only what the author has changed is different."""
    name, after = f"Deployment {service.helm_release}", service.production()
    start = before or after
    assert after == start | {name: start[name] | done.intended}


async def _check_what_runs(service: Service) -> None:
    """Each environment has its own database, and the board shows the version whose image runs there."""
    heading, *lines = (await service.run("jo", "board")).splitlines()
    line = next(each for each in lines if each.startswith(f"{service.application} "))
    for environment in ENVIRONMENTS:
        is_production = environment == "production"
        objects = service.production() if is_production else service.objects_in(service.target(environment))
        workloads = [fields for fields in objects.values() if IMAGE in fields]
        cell = line[heading.index(environment.upper()) :]
        version = cell.split()[0].removesuffix("?")
        expected = [] if _NOTHING_RUNS.match(cell) else [(service.image_of(version), database_of(environment))]
        assert [(each[IMAGE], each[DATABASE]) for each in workloads] == expected, f"{environment}: {line}"


async def _check_way_back(people: People, done: Done, before: Objects, earlier: Deployed | None) -> None:
    """The strategy that was approved restores the earlier objects. Those that people carry out promise nothing."""
    service = people.service
    strategy = (await service.raw("ChangeRequest", done.change))["spec"]["rollbackPlan"]["strategy"]
    if strategy not in ("HelmRollback", "Uninstall"):
        release = await service.raw("Release", service.runs.release)
        assert not release["spec"]["components"][0].get("reversible", True), "an ordinary release has no way back"
        return
    await people.back_out(done.change, done.route, strategy, earlier)
    await has_succeeded(people, is_repair=True)
    assert service.production() == before
    await _check_what_runs(service)
    await _check_images(people)


async def _check_images(people: People) -> None:
    """If the last promotion has succeeded, production runs exactly the images of its plan."""
    service, promotion = people.service, people.newest("Promotion")
    if promotion and await service.phase(promotion) == "Succeeded":
        components = (await service.status("Promotion", promotion))["plan"].get("components", ())
        running = {fields[IMAGE] for fields in service.production().values() if IMAGE in fields}
        assert running == {image for each in components for image in each["images"]}


async def _check_advice(people: People, refusal: str) -> None:
    """Each command that it recommends is accepted. They may be alternatives, so each gets a copy of the world."""
    for _, line in dict.fromkeys(recommended_in(refusal, {"INCIDENT": "INC-3", "REASON": "Broken"})):
        person = "chris" if "--role" in line else "jo"
        await (await people.service.copy()).run(person, line)
