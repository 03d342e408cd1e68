"""With the real Helm, in seeded random histories: the plan that people were shown is what the cluster gets.

The truth is read from the live objects, without any code of the operator.
"""

import asyncio
import base64
import itertools
import json
import random
import shutil
from pathlib import Path

import pytest
import yaml

from tests.real import apply, push
from tests.waiting import MAX_WAIT
from tests.workflow.world import PRODUCTION

CHART = Path(__file__).parents[2] / "data/charts" / "shown"
CHART_VERSIONS = ("1.0.0", "1.1.0")
SEEDS = (0, 1, 2)
"""By its remainder, a seed has a chart that renders the same each time, generates a password, or has a random field."""
PASSWORD, TOKEN = ("Secret login", "data.password"), ("Secret login", "data.token")
NONCE, MASKED = ("ConfigMap settings", "data.nonce"), "(secret)"
CONTROL = PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "cab"}]}}
ROLL_FORWARD = {"strategy": "RollForward", "steps": ["Promote it again."]}


@pytest.fixture(scope="module")
def charts(prepared, tmp_path_factory):
    for version in CHART_VERSIONS:
        folder = shutil.copytree(CHART, tmp_path_factory.mktemp("shown") / "chart")
        about = yaml.safe_load((CHART / "Chart.yaml").read_text())
        (folder / "Chart.yaml").write_text(yaml.safe_dump(about | {"version": version}))
        push(prepared, folder, folder.parent)
    return prepared


def fields_of(obj):
    """All that the chart sets in a live object, by path."""
    if obj["kind"] == "Deployment":
        (container,) = obj["spec"]["template"]["spec"]["containers"]
        app = "spec.template.spec.containers[app]"
        return {
            "spec.replicas": str(obj["spec"]["replicas"]),
            f"{app}.image": container["image"],
            f"{app}.args[0]": container["args"][0],
        }
    decode = (lambda text: base64.b64decode(text).decode()) if obj["kind"] == "Secret" else str
    return {f"data.{key}": decode(value) for key, value in obj.get("data", {}).items()}


def assert_is_as_shown(shown, before, after):
    """Each difference was shown with its values, and nothing else was. Only a random field may be anything."""
    happened = {(name, None): "Added" if name in after else "Removed" for name in before.keys() ^ after}
    for name in before.keys() & after.keys():
        pairs = {path: (before[name].get(path), after[name].get(path)) for path in before[name] | after[name]}
        happened |= {(name, path): pair for path, pair in pairs.items() if pair[0] != pair[1]}
    for each in shown:
        place = each["object"], each.get("field")
        if each.get("random"):
            assert place in (TOKEN, NONCE)
            happened.pop(place, None)
        elif each.get("new") == "(kept)":
            assert place not in happened
        elif each["how"] != "Changed":
            assert happened.pop(place, None) == each["how"], each
        else:
            assert place in happened, each
            old, new = happened.pop(place)
            # A chart may have put an earlier password anywhere, so the old value of any field may be masked.
            assert each.get("old") in (old, MASKED)
            # The same goes for the random text of a revision that is restored.
            assert each.get("new") == (MASKED if place[0] == PASSWORD[0] or place == NONCE else new)
    assert not happened, "nobody was shown these"


class History:
    """One application in production. Each public method is something that people do, with what has to follow."""

    def __init__(self, world, cluster, seed):
        self.world, self.cluster, self.random = world, cluster, random.Random(seed)  # noqa: S311
        self.habits = {"generate": seed % 3 == 1, "random": seed % 3 == 2}
        self.numbers = itertools.count(1)
        self.live = {}
        """What runs: the fields of each object."""
        self.running, self.earlier = None, None
        """The release that runs; and the one before it, with what ran then."""
        self.passwords = []

    async def begin(self):
        await self._rotate()
        source = {"kind": "Secret", "name": "db", "key": "password", "targetPath": "password"}
        await self.world.environment("production", {**PRODUCTION, "changeControl": CONTROL, "valuesFrom": [source]})
        await self._deploy(await self._release(), "Uninstall")

    async def upgrade(self, **change):
        """A new release, together with new values and a new password in the Environment."""
        await self._edit_values()
        await self._rotate()
        earlier = self.running, self.live
        await self._deploy(await self._release(), **change)
        self.earlier = earlier

    async def emergency(self):
        await self.upgrade(emergency=True)

    async def new_values_and_back(self):
        """Undoing a change of values restores the revision, with its password."""
        before = self.live
        await self._edit_values()
        await self._rotate()
        await self._deploy(self.running)
        await self._promote(self.running, action="Rollback", reason="INC-1")
        assert self.live == before

    async def back_out(self):
        before = self.live
        await self._edit_values()
        await self._rotate()
        release = await self._release(fails=True)
        await self._promote(release, await self._change(release), ends="RolledBack")
        assert self.live == before

    async def covered_rollback(self):
        """Its approvers saw the plan of the upgrade. All of that is undone, apart from the password."""
        await self.upgrade()
        (release, then), now = self.earlier, self.live
        await self._rotate()
        await self._promote(release, action="Rollback", reason="INC-1")
        expected = {**then, PASSWORD[0]: now[PASSWORD[0]]}
        assert without_nonce(self.live) == without_nonce(expected)

    async def rollback_with_a_change(self, *, emergency=False, **options):
        await self.upgrade()
        (release, then), now = self.earlier, self.live
        await self._edit_values()
        await self._rotate()
        # Only the promotion says that it wants today's values.
        own = {name: value for name, value in options.items() if name != "currentValues"}
        change = await self._change(release, emergency=emergency, rollbackPlan=ROLL_FORWARD, **own)
        await self._carry_out(release, change, action="Rollback", **options)
        wanted = self.passwords[-1] if options.get("currentValues") else password_in(then if options else now)
        assert password_in(self.live) == wanted

    async def emergency_rollback(self):
        await self.rollback_with_a_change(emergency=True)

    async def rollback_to_current_values(self):
        await self.rollback_with_a_change(currentValues=True)

    async def rollback_to_earlier_secrets(self):
        await self.rollback_with_a_change(earlierSecrets=True)

    async def remove(self):
        change = await self._change(self.running, rollbackPlan=ROLL_FORWARD, action="Remove")
        await self._carry_out(self.running, change, action="Remove")
        assert self.live.keys() <= {TOKEN[0]}, "only a generated password is data, and stays"

    async def _release(self, **more):
        settings = {name: self.random.randrange(3) for name in self.random.sample(("a", "b", "c"), 2)}
        version = f"1.{next(self.numbers)}.0"
        values = {"greeting": version, "settings": settings, "exposed": self.random.random() < 0.5}
        chart = {"oci": f"oci://{self.cluster.registry}/charts/shown", "version": self.random.choice(CHART_VERSIONS)}
        component = {"name": "app", "chart": chart, "values": values | self.habits | more}
        return await self.world.release(version, components=[component])

    async def _edit_values(self):
        values = {"replicas": self.random.randint(1, 4), "settings": {"pool": next(self.numbers)}}
        await self.world.edit("Environment", "production", values=values)

    async def _rotate(self):
        self.passwords.append(f"secret-{self.random.getrandbits(64):x}")
        meta = {"name": "db", "namespace": self.world.stack}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": meta,
            "stringData": {"password": self.passwords[-1]},
        }
        await asyncio.to_thread(apply, self.cluster, secret)

    async def _change(self, release, strategy="HelmRollback", *, emergency=False, **spec):
        raise_it = self.world.emergency if emergency else self.world.change
        return await raise_it(f"chg-{next(self.numbers)}", release, strategy, **spec)

    async def _deploy(self, release, strategy="HelmRollback", **change):
        await self._carry_out(release, await self._change(release, strategy, **change))
        assert password_in(self.live) == self.passwords[-1]

    async def _carry_out(self, release, change, **spec):
        before = self.live
        (plan,) = (await self._promote(release, change, **spec))["plans"]
        assert plan["moreChanges"] == 0
        assert_is_as_shown(plan.get("changes", []), before, self.live)

    async def _promote(self, release, change=None, *, ends="Succeeded", **spec):
        """Returns the status of the change as its approver read it."""
        spec |= {"changeRequestRef": {"name": change}} if change else {}
        name = await self.world.promote(release, "production", name=f"promotion-{next(self.numbers)}", **spec)
        read = change and await self._until("ChangeRequest", change, lambda status: "planDigest" in status)
        if change:
            # Random values may undo those of an emergency.
            losses = [each["fix"] for each in read.get("undoes", ()) if each.get("roles")]
            accepting = {"acceptsLossOf": losses} if losses else {}
            await self.world.approve(change, planDigest=read["planDigest"], **accepting)
        status = await self._until("Promotion", name, lambda status: "finishedAt" in status)
        assert status["phase"] == ends, status["conditions"]
        assert not [each for each in self.passwords if each in json.dumps([read, status])]
        before, self.live = self.live, await self._read()
        if before and self.live:
            assert before[TOKEN[0]].get(TOKEN[1]) == self.live[TOKEN[0]].get(TOKEN[1]), "a generated password stays"
        self.running = release if ends == "Succeeded" else self.running
        return read

    async def _read(self):
        which = ("deploy,svc,cm,secret", "-l", "app.kubernetes.io/managed-by=Helm")
        text = await asyncio.to_thread(
            self.cluster.kubectl, "get", *which, "-n", self.world.target("production"), "-o", "json"
        )
        return {f"{each['kind']} {each['metadata']['name']}": fields_of(each) for each in json.loads(text)["items"]}

    async def _until(self, kind, name, holds):
        """Fails with what the object waits for."""
        status, deadline = {}, asyncio.get_running_loop().time() + MAX_WAIT
        while not holds(status):
            closed = [each for each in status.get("gates", ()) if each["outcome"] in ("Waiting", "Denied")]
            assert asyncio.get_running_loop().time() < deadline, closed or status.get("conditions")
            await self.world.settle()
            status = await self.world.status(kind, name)
        return status


def password_in(live):
    return live[PASSWORD[0]][PASSWORD[1]]


def without_nonce(live):
    return {name: fields | {NONCE[1]: None} for name, fields in live.items()}


ACTIONS = (
    History.upgrade,
    History.emergency,
    History.new_values_and_back,
    History.back_out,
    History.covered_rollback,
    History.rollback_with_a_change,
    History.emergency_rollback,
    History.rollback_to_current_values,
    History.rollback_to_earlier_secrets,
)


@pytest.mark.parametrize("world", [pytest.param("real", marks=pytest.mark.cluster)], indirect=True)
@pytest.mark.parametrize("seed", SEEDS)
async def test_each_action_applies_what_was_shown(world, charts, seed):
    history = History(world, charts, seed)
    await history.begin()
    for action in history.random.sample(ACTIONS, len(ACTIONS)):
        print(action.__name__)
        await action(history)
    await history.remove()
