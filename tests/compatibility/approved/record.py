"""Writes the decisions of a released version with that version's own operator and in-memory test world.

    git worktree add ../released COMMIT
    cd ../released && PYTHONPATH=operator:. python -P ../lockflight/tests/compatibility/approved/record.py FILE.json.xz

A fixture is written once and never again.
"""

import asyncio
import dataclasses
import hashlib
import json
import lzma
import sys
import uuid
from pathlib import Path

from lockflight.api.changerequest import ChangeRequestSpec
from tests.fakes.helm import rendering
from tests.workflow import test_standard
from tests.workflow.changes import test_activity, test_bulk
from tests.workflow.targets import test_drift
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

IS_FORMAT_1 = "takes_over" in ChangeRequestSpec.model_fields
ANONYMIZED, CATALOG, ACCEPT = (
    ("Anonymised", "catalogue", "takesOver") if IS_FORMAT_1 else ("Anonymized", "catalog", "acceptDrift")
)
CAB = [{"role": "cab", "count": 1}]
BACK = {"strategy": "HelmRollback"}
STATED = {} if IS_FORMAT_1 else {"impact": {"security": "none"}}


def chart(job):
    """The usual Deployment. Values add what the versions put into their digests differently."""
    (deployment,) = rendering(job).objects
    objects, values = [deployment], job.values
    if "db" in values:
        password = values["db"]["password"]
        checksum = {"checksum/secret": hashlib.sha256(password.encode()).hexdigest()}
        deployment["spec"]["template"]["metadata"] = {"annotations": checksum}
        objects.append(_object("Secret", stringData={"password": password}))
    if "since" in values:
        objects.append(_object("ConfigMap", data={"since": values["since"]}))
    if values.get("random"):
        objects.append(_object("Secret", stringData={"password": uuid.uuid4().hex}))
    if values.get("hostNetwork"):
        deployment["spec"]["template"]["spec"]["hostNetwork"] = True
    return dataclasses.replace(rendering(job), objects=tuple(objects))


def _object(kind, **content):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, **content}


def edited(obj):
    """Drift that the versions describe differently: a long image, and another container."""
    containers = [{"name": "app", "image": f"registry.example/{'team/' * 9}app@sha256:{'b' * 64}"}]
    containers.append({"name": "debug", "image": "registry.example/debug:1"})
    return {**obj, "spec": {**obj["spec"], "template": {"spec": {"containers": containers}}}}


async def _waiting(fake, *people, production=PRODUCTION, version="1.0.0", release=None, change=None, **values):
    """A promotion "go" under the change "chg", which ``people`` approved during the freeze "stop"."""
    if production is not None:
        await fake.environment("production", production)
    await fake.freeze()
    name = await fake.release(version, values={"app": values}, **release or {})
    await fake.change("chg", name, **STATED, **change or {})
    await fake.promote(name, "production", name="go")
    await fake.settle()
    for person in people:
        await fake.approve("chg", person)


async def _running(fake, production=PRODUCTION):
    await fake.environment("production", production)
    await fake.change("first", await fake.release("0.9.0"), **STATED)
    await fake.promote("payments-0.9.0", "production")
    await fake.settle()
    await fake.approve("first")
    await fake.settle()
    await fake.review("first")
    await fake.settle()


async def approved(fake):
    await _waiting(fake, "alice")


async def not_approved(fake):
    await _waiting(fake)


async def half_approved(fake):
    await _waiting(fake, "alice", production={**PRODUCTION, **test_bulk.TWO})


async def same_digest(fake):
    await _waiting(fake, "alice", production={**PRODUCTION, "data": {"allowed": ["Production"]}})


async def secret(fake):
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"db: {password: correct-horse}"
    await _waiting(fake, "alice", production={**PRODUCTION, "valuesFrom": [{"kind": "Secret", "name": "db"}]})


async def date(fake):
    await _waiting(fake, "alice", since="2026-01-01")


async def random(fake):
    await _waiting(fake, "alice", random=True)


async def data(fake):
    part = {"name": "app", "chart": fake.chart(), "data": [{"name": "customers", "class": ANONYMIZED}]}
    await _waiting(fake, "alice", release={"components": [part]})


async def block_without_line_break(fake):
    fake.cluster.configs["ConfigMap", fake.stack, "texts", "values.yaml"] = b"since: |\n  ever"
    await _waiting(fake, "alice", production={**PRODUCTION, "valuesFrom": [{"kind": "ConfigMap", "name": "texts"}]})


async def riskier_today(fake):
    high_risk = [] if not IS_FORMAT_1 else [{"role": "cab", "count": 2}]
    production = {**PRODUCTION, "changeControl": {"normal": {"approvals": CAB, "highRisk": high_risk}}}
    await _running(fake, production)
    await _waiting(fake, "alice", production=None, version="0.9.1", change=BACK, hostNetwork=True)


async def accepted_drift(fake):
    await _running(fake)
    fake.helm.mutate = edited
    for _ in range(6):
        await test_drift.look(fake)
    (drift,) = await test_drift.drift(fake, "production")
    change = {**BACK, ACCEPT: [{"environment": "production", "drift": drift["digest"]}]}
    await _waiting(fake, "alice", production=None, change=change)


async def removal(fake):
    await _running(fake)
    await fake.freeze()
    await fake.change("chg", "payments-0.9.0", "Manual", action="Remove", **STATED)
    await fake.promote("payments-0.9.0", "production", name="go", action="Remove")
    await fake.settle()
    await fake.approve("chg")


async def standard(fake):
    await test_standard.stack(fake)
    await fake.freeze()
    await fake.change(
        "chg", await fake.release("1.0.1"), "HelmRollback", type="Standard", standardChangeRef={"name": "patch"}
    )
    await fake.promote("payments-1.0.1", "production", name="go")


async def governed(fake):
    rules = {
        "data": {"allowed": [ANONYMIZED]},
        "changeControl": {"normal": {"approvals": CAB}, "standard": {CATALOG: CAB}},
    }
    test_bulk.put(fake, "Environment", ROOT, "base", {"tier": "Production", "governance": {"approvals": CAB}, **rules})
    await _waiting(fake, "alice", production={**PRODUCTION, **rules})
    for place in ((ROOT, "base"), (fake.stack, "production")):
        raw = fake.cluster.raw("Environment", *place)
        bound = {"generation": raw["metadata"]["generation"], "planDigest": raw["status"]["planDigest"]}
        raw["status"]["approvals"] = [{"role": "cab", "decision": "Approved", "by": "bob", **bound}]
        fake.cluster.put(raw)


async def bulk(fake):
    await fake.freeze()
    for name in ("payments", "cards"):
        test_bulk.stack(fake, name)
    test_bulk.raised(fake, "payments", "cards")
    test_bulk.promote(fake, "payments")
    await fake.settle()
    await test_bulk.approve(fake, "alice")


async def activity(fake):
    await test_activity.raised(fake)
    await fake.approve("chg-1")


async def sign_off(fake):
    await fake.environment("uat", {**UAT, "exit": {"signOffs": [{"role": "business", "count": 2}]}})
    await fake.promote(await fake.release("1.0.0"), "uat", name="go")
    await fake.settle()
    await (fake.sign if IS_FORMAT_1 else fake.sign_off)("go", "paula")


async def interrupted(fake):
    """The first of two components is deployed."""
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0", values={"db": {}, "app": {}}), "integration", name="go")
    await fake.until_hanging()
    await fake.kill()


async def interrupted_rollback(fake):
    """A deployment has failed, and Helm is rolling it back."""
    await _running(fake)
    await _waiting(fake, "alice", production=None, change=BACK)
    fake.helm.fail("payments-app")
    rollback = fake.helm.rollback

    async def hanging(*args, **options):
        fake.helm.hang("payments-app")
        return await rollback(*args, **options)

    fake.helm.rollback = hanging
    await (fake.gone if IS_FORMAT_1 else fake.delete)("FreezeWindow", "stop")
    await fake.watch()
    fake.task = asyncio.ensure_future(fake.process.settle())
    while not (("rollback", "payments-app") in fake.helm.calls and fake.helm.hanging("payments-app")):  # noqa: ASYNC110
        await asyncio.sleep(0)
    await fake.kill()


async def rolled_back(fake):
    """The last revision is a rollback, which has the labels of an earlier promotion."""
    await _running(fake)
    await fake.change("failed", await fake.release("0.9.1"), **BACK, **STATED)
    await fake.promote("payments-0.9.1", "production")
    await fake.settle()
    await fake.approve("failed")
    fake.helm.fail("payments-app")
    await fake.settle()
    await _waiting(fake, "alice", production=None, change=BACK)


SITUATIONS = (
    *(interrupted_rollback, rolled_back),
    *(approved, not_approved, half_approved, same_digest, secret, date, random, data, block_without_line_break),
    *(riskier_today, accepted_drift, removal, standard, governed, bulk, activity, sign_off, interrupted),
)


async def record(make):
    fake = FakeWorld()
    fake.helm._render = chart
    await make(fake)
    if make not in (interrupted, interrupted_rollback):
        await fake.settle()
    return {
        "now": fake.clock.now().isoformat(),
        "objects": list(fake.cluster._objects.values()),
        "namespaces": {name: namespace.labels for name, namespace in fake.cluster.namespaces.items()},
        "configs": [[*key, text.decode()] for key, text in fake.cluster.configs.items()],
        "helm": [
            {"namespace": namespace, "revision": dataclasses.asdict(each.revision), "values": each.values}
            for (namespace, _), history in fake.helm._kept.items()
            for each in history
        ],
    }


if __name__ == "__main__":
    recorded = {make.__name__: asyncio.run(record(make)) for make in SITUATIONS}
    Path(sys.argv[1]).write_bytes(lzma.compress(json.dumps(recorded, sort_keys=True, default=str).encode()))
