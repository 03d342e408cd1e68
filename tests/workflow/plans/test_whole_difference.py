"""`lockflight diff` for a change whose difference is too large for the list in its status."""

import json
from typing import Any

from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.unit.cli.fakes import FakeApi, data, run
from tests.workflow.changes.test_changed_fields import plan
from tests.workflow.world import PRODUCTION, FakeWorld

COUNT = 300


def large(job: HelmJob) -> Rendered:
    """Many ConfigMaps with the version, and a long file with it in two places and a secret value in between."""
    version, token = job.values["greeting"], job.values["token"]
    file = "\n".join([f"first {version}", *["filler"] * 60, f"token {token} {version}", *["filler"] * 60])
    contents = {f"rule-{n}": {"version": f"{n} of {version}"} for n in range(COUNT)}
    contents["settings"] = {"file": f"{file}\nlast {version}"}
    maps = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": n}, "data": d} for n, d in contents.items()]
    login = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"a": f"in {version}"}}
    return Rendered((*rendering(job).objects, *maps, login))


async def upgrade(fake: FakeWorld) -> None:
    """Deploy 1.0.0, and raise chg-2 for 1.1.0."""
    fake.helm._render = large
    fake.cluster.configs["Secret", fake.stack, "keys", "values.yaml"] = b"token: hunter2"
    await fake.environment("production", {**PRODUCTION, "valuesFrom": [{"kind": "Secret", "name": "keys"}]})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()


async def as_seen_by_people(fake: FakeWorld) -> FakeApi:
    return FakeApi(*(obj.dump() for obj in await fake.objects()))


def names(changes: list[dict[str, Any]]) -> set[str]:
    return {change["object"] for change in changes}


async def test_diff_shows_every_change_and_no_secret(fake: FakeWorld) -> None:
    await upgrade(fake)
    api, listed = await as_seen_by_people(fake), await plan(fake, "chg-2")
    assert (len(listed["changes"]), listed["moreChanges"]) == (64, COUNT + 2 - 64)

    text = run(api, "diff", "chg-2").stdout
    assert f"plan {listed['digest']}" in text
    assert all(f"  ConfigMap rule-{n}\n" in text and f"-> {n} of 1.1.0\n" in text for n in range(COUNT))
    assert all(f"      {line}\n" in text for line in ("+first 1.1.0", "+token … 1.1.0", "+last 1.1.0"))
    assert "  Secret login\n    stringData.a: (secret) -> (secret)\n" in text

    (as_data,) = data(run(api, "diff", "chg-2", "-o", "json"))["environments"]
    assert (len(names(as_data["changes"])), as_data["moreChanges"]) == (COUNT + 2, 0)
    assert "hunter2" not in text + json.dumps(as_data)


async def test_where_it_is_cut_the_command_for_all_of_it_is_named(fake: FakeWorld) -> None:
    await upgrade(fake)
    api = await as_seen_by_people(fake)
    assert "to see the whole difference, run lockflight -n payments diff chg-2" in (
        run(api, "approve", "chg-2", "--role", "cab", "--yes").output
    )
    assert "to see all: lockflight -n payments diff chg-2" in run(api, "report", "change", "chg-2").stdout


async def test_it_follows_the_plan_and_is_kept_once_the_change_was_used(fake: FakeWorld) -> None:
    await upgrade(fake)
    assert f"  ConfigMap rule-{COUNT - 1}: added\n" in run(await as_seen_by_people(fake), "diff", "chg-1").stdout
    await fake.edit("Environment", "production", values={"greeting": "other"})
    await fake.settle()
    text = run(await as_seen_by_people(fake), "diff", "chg-2").stdout
    assert (text.count(" of other\n"), " of 1.1.0\n" in text) == (COUNT, False)


async def test_it_is_added_to_a_change_that_an_older_version_has_planned(fake: FakeWorld) -> None:
    await upgrade(fake)
    status = await fake.status("ChangeRequest", "chg-2")
    older = {name: value for name, value in status["plans"][0].items() if name != "allChanges"}
    await fake.write_status("ChangeRequest", "chg-2", {"plans": [older]})
    await fake.settle()
    assert await fake.status("ChangeRequest", "chg-2") == status
