"""What happens to releases in the tests of crashes and other faults: in memory, and with the operator as a process."""

from collections.abc import Awaitable, Callable, Iterable
from itertools import pairwise
from typing import Any

from lockflight.api.auditrecord import AuditRecord
from lockflight.policy.plans.model import Revision
from tests.workflow.world import IMAGE, INTEGRATION, PRODUCTION, SMOKE, World

Scenario = Callable[[World], Awaitable[None]]
POD = {"restartPolicy": "Never", "containers": [{"name": "regression", "image": IMAGE}]}
JOB = {"name": "regression", "job": {"timeout": "1m", "template": {"spec": {"template": {"spec": POD}}}}}
BOTH = {"verification": [*SMOKE["verification"], JOB]}
ENVIRONMENTS = ("integration", "system-test", "production")
PAIR = {"api": {}, "web": {}}


async def upgrade(world: World) -> None:
    """A bundle of two over another, verified twice."""
    await world.environment("integration", {**INTEGRATION, "exit": BOTH})
    await world.promote(await world.release("1.0.0", values=PAIR), "integration")
    await world.settle()
    await world.promote(await world.release("1.1.0", values=PAIR), "integration")


async def failing_component(world: World) -> None:
    """The second component fails: both go back."""
    await world.environment("integration", INTEGRATION)
    await world.promote(await world.release("1.0.0", values=PAIR), "integration")
    await world.settle()
    bad = await world.release("1.1.0", values={"api": {}, "web": {"failHook": True}})
    await world.promote(bad, "integration")


async def failing_first(world: World) -> None:
    """A first deployment whose verification fails: uninstalled."""
    await world.environment("integration", {**INTEGRATION, "exit": SMOKE})
    bad = await world.release("1.0.0", values={"api": {}, "web": {"failTest": True}})
    await world.promote(bad, "integration")


async def under_a_change(world: World) -> None:
    """One approval, one component gone with the new release, and a sign-off."""
    await world.environment("production", {**PRODUCTION, "exit": {"signOffs": [{"role": "business"}]}})
    one = await world.release("1.0.0", values={"app": {}, "old": {}})
    await _approved(world, "chg-1", one, "Uninstall")
    first = await world.promote(one, "production")
    await world.settle()
    await world.sign_off(first, "carol")
    await world.settle()
    two = await world.release("1.1.0")
    await _approved(world, "chg-2", two, "HelmRollback")
    await world.promote(two, "production")


async def rollback(world: World) -> None:
    """Back to what ran before, under the change that brought it away."""
    await world.environment("production", PRODUCTION)
    for number, strategy in ((0, "Uninstall"), (1, "HelmRollback")):
        release = await world.release(f"1.{number}.0", values=PAIR)
        await _approved(world, f"chg-{number}", release, strategy)
        await world.promote(release, "production")
        await world.settle()
    first = f"{world.stack}-1.0.0"
    await world.promote(first, "production", name="back", action="Rollback", changeRequestRef={"name": "chg-1"})


async def removal(world: World) -> None:
    """A bundle of two is taken away, under a change that says so."""
    await world.environment("production", PRODUCTION)
    release = await world.release("1.0.0", values=PAIR)
    await _approved(world, "chg-1", release, "Uninstall")
    await world.promote(release, "production")
    await world.settle()
    await world.change("chg-2", release, "Manual", action="Remove")
    await world.settle()
    await world.approve("chg-2")
    await world.settle()
    await world.promote(release, "production", name="remove", action="Remove")


async def automatic(world: World) -> None:
    """Two environments that promote by themselves."""
    await world.environment("integration", {"tier": "Integration"})
    system_test = {"tier": "SystemTest", "exit": {"signOffs": [{"role": "qa"}], **SMOKE}}
    await world.environment("system-test", system_test)
    await world.release("1.0.0")


async def in_an_emergency(world: World) -> None:
    """A promotion that skips evidence. Its debt is recorded exactly once, whatever happens."""
    control = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "ecab"}], "bypass": ["Evidence"]}}
    await world.environment(
        "production", {**PRODUCTION, "entry": {"evidence": ["unit-tests"]}, "changeControl": control}
    )
    release = await world.release("1.0.0", evidence=[])
    await world.emergency("chg-77", release)
    await world.settle()
    await world.approve("chg-77", "erin", role="ecab")
    await world.settle()
    await world.promote(release, "production", changeRequestRef={"name": "chg-77"})


async def _approved(world: World, change: str, release: str, strategy: str) -> None:
    await world.change(change, release, strategy)
    await world.settle()
    await world.approve(change)
    await world.settle()


SCENARIOS = (upgrade, failing_component, failing_first, under_a_change, rollback, removal, automatic, in_an_emergency)


async def end(world: World, records: Iterable[AuditRecord], *, messages: bool = True) -> dict[str, Any]:
    """The final state for comparisons: running revisions, results of promotions and changes, proofs, and audit
    records.
    """
    state: dict[str, Any] = {}
    for obj in await world.objects():
        status, name = obj.status.dump(), f"{obj.kind} {obj.metadata.name}"
        match obj.kind:
            case "Promotion":
                rows = [(v["name"], v["state"]) for v in status.get("verification", ())]
                said = next(c["message"] for c in status["conditions"] if c["type"] == "Succeeded") if messages else ""
                state[name] = (status.get("phase"), status.get("inUse"), said, rows, _remediation(status))
            case "ChangeRequest":
                uses, owed = status.get("usedBy", ()), status.get("debts", ())
                state[name] = (
                    status.get("phase"),
                    [use.get("finished") for use in uses],
                    [row["gate"] for row in owed],
                )
            case "Release":
                state[name] = [(r["name"], "signedOffAt" in r) for r in status.get("environments", ())]
            case _:
                pass
    for environment in ENVIRONMENTS:
        state[environment] = await world.running(environment)
    state["sealed"], state["described"] = [], {}
    for record in records:
        spec = record.spec
        # Which states of a change the operator sees on the way depends on timing, but not the last one.
        if spec.action == "Described":
            state["described"][spec.subject.name] = spec.facts["changeRequest"]["status"]["phase"]
        else:
            state["sealed"].append((spec.action, spec.subject.name, _comparable_key(record)))
    state["sealed"].sort()
    return state


def _comparable_key(record: AuditRecord) -> str:
    """The key of an adverse event is made from a UID, which differs from run to run."""
    if (adverse := record.spec.facts.get("adverseEvent")) is None:
        return record.spec.key
    return record.spec.key.replace(adverse["id"], f"{adverse['event']['type']} in {adverse['environments']}")


def repeated_revisions(revisions: Iterable[Revision]) -> list[str]:
    """Plans that a promotion deployed more than once for one Helm release, killed attempts and ways back apart."""
    done = [r for r in revisions if r.status.value in ("deployed", "superseded")]
    done.sort(key=lambda r: (r.helm_release, r.revision))
    # A way back carries the labels of what it goes back to; something lies in between.
    return [
        f"{b.helm_release} revision {b.revision}"
        for a, b in pairwise(done)
        if (a.helm_release, a.promotion_uid, a.plan, a.revision + 1)
        == (b.helm_release, b.promotion_uid, b.plan, b.revision)
    ]


def _remediation(status: dict[str, Any]) -> str | None:
    remediation: str | None = (status.get("execution") or {}).get("remediation")
    return remediation
