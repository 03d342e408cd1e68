"""What each cell of the table has to end with. The answers come from Helm's storage, never from a status."""

import shlex
from dataclasses import replace

from tests.printed import PLACEHOLDER
from tests.tables.stops.channels import RefusedError, command
from tests.tables.stops.reasons import DEPLOYED_RIGHTLY, STOPS_EMERGENCIES, STOPS_ROLLBACKS
from tests.tables.stops.stops import CHANGE, DAY_AFTER, NEXT_TRAIN_DAY, RELEASE, STOPS, TRAIN_DAY, Names
from tests.tables.stops.ways_around import WAYS_AROUND, approve, attempt
from tests.workflow.company import beginning, live
from tests.workflow.fixes import candidate_approved, candidate_in_uat
from tests.workflow.terminal import TYPED

_TYPOS = {
    "release": "payments-1.1.9",
    "change": "chg-22",
    "promotion": "payments-1.1.0-prod",
    "environment": "prod",
    "application": "payment",
    "train": "2027.2",
}
_MAX_STEPS = 12
_HOLDERS = {"cab": ("alice", "carl", "cora"), "business": ("bea",), "qa": ("quinn",)}
COLUMNS = (*WAYS_AROUND, "typo", "wrong_namespace", "end", "emergency", "rollback")


def has_cell(name, channel, column):
    """Whether the cell can happen, and could end differently from the others."""
    stop = STOPS[name]
    if column == "typo":
        return channel in stop.typos
    if channel == "page":
        # Pages and commands call the same operations, so the ways around would only be repeated.
        return column in ("nothing", "end")
    if column == "wrong_namespace":
        # The API server refuses a patch there, and a freeze in a target namespace.
        return channel == "command"
    if column == "config_release_on_next_train":
        return stop.lasts_until is None
    return True


CELLS = [
    (name, channel, column)
    for name, stop in STOPS.items()
    for channel in stop.forms
    for column in COLUMNS
    if has_cell(name, channel, column)
]


@beginning
async def _approved_in_uat(company):
    await candidate_in_uat(company)
    await company.approved(CHANGE, RELEASE, "HelmRollback")


async def before_the_stop(folder, *, in_uat=False):
    """Wednesday, February 17. 1.0.0 runs. 1.1.0 has its approvals, and its train leaves next Tuesday."""
    company = await live(folder)
    await (_approved_in_uat if in_uat else candidate_approved)(company)
    return company


async def deployed(company):
    """The versions that production has had since 1.0.0."""
    return [version for version, _ in await company.history("production")][1:]


async def check_cell(name, channel, column, folder):
    stop = STOPS[name]
    company, names = await before_the_stop(folder, in_uat=stop.in_uat), Names()
    if column == "typo":
        names = replace(names, **{stop.typos[channel]: _TYPOS[stop.typos[channel]]})
    elif column == "wrong_namespace":
        names = replace(names, namespace="payments-production")
    elif column == "rollback":
        await _raise_emergency(company)
    try:
        await stop.forms[channel](company, stop.by, names)
    except RefusedError:
        if names == Names():
            raise
        return
    if column in _OTHER_CHECKS:
        await _OTHER_CHECKS[column](company, name)
        return
    way_around, day = WAYS_AROUND.get(column, WAYS_AROUND["nothing"])
    await way_around(company)
    for each in (day, DAY_AFTER) if day == TRAIN_DAY else (day,):
        await company.until(each)
    if why := DEPLOYED_RIGHTLY.get((name, column)):
        assert await deployed(company), f"nothing was deployed, although {why}"
    else:
        assert not await deployed(company), "it was deployed in spite of the stop"


async def _check_end(company, name):
    """Once the stop has been ended, the printed steps bring the release to production, and on time."""
    stop = STOPS[name]
    for person, line in stop.end:
        await command(company, person, line)
    await _take_printed_steps(company, stop)
    if stop.goes_live == NEXT_TRAIN_DAY:
        await company.until("2027-03-01")
        await _take_printed_steps(company, stop)
    assert not await deployed(company)
    await company.until(stop.goes_live)
    assert await deployed(company) == ["1.1.0"], await company.run("jo", f"why {RELEASE}", exit_code=None)


async def _take_printed_steps(company, stop):
    taken = []
    while len(taken) < _MAX_STEPS:
        steps = (await company.status("Release", RELEASE)).get("nextSteps", ())
        step = next((each for each in steps if each["action"] not in ("Wait", "UnderWay")), None)
        if step is None:
            return
        assert step["action"] != "End", step
        people = _HOLDERS.get(step["who"]) or (stop.by if step["action"] == "Unhold" else "jo",)
        person = next(each for each in people if each not in step.get("barred", ()))
        words = (PLACEHOLDER.sub(lambda found: TYPED[found[0]], each) for each in shlex.split(step["command"])[1:])
        await command(company, person, shlex.join(words))
        taken.append(step["command"])
    raise AssertionError(taken)


async def _raise_emergency(company):
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.emergency("inc", fix, "HelmRollback")
    await company.promote(fix, "production")
    await company.settle()
    await approve(company, "inc", ("erin",), "ecab")
    await company.promote(fix, "system-test")
    await company.advance(minutes=5)


async def _check_emergency(company, name):
    await _raise_emergency(company)
    assert await deployed(company) == ([] if name in STOPS_EMERGENCIES else ["1.0.1"])


async def _check_rollback(company, name):
    assert await company.running("production") == {"app": "1.0.1"}
    await attempt(company, "jo", "rollback payments --env production")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.1" if name in STOPS_ROLLBACKS else "1.0.0"}


_OTHER_CHECKS = {"end": _check_end, "emergency": _check_emergency, "rollback": _check_rollback}
