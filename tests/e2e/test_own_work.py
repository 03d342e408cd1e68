"""Lockflight never reports its own work as somebody else's, however a promotion ends. It does report other people's."""

import re
import shutil
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.documents import ROOT
from tests.e2e.clocked import MovableClock
from tests.e2e.operators import Operator
from tests.e2e.stack import IMAGE, Stack, advance_until, eventually
from tests.e2e.test_notifications import Inbox, inbox  # noqa: F401 - a fixture

pytestmark = [pytest.mark.embedded, pytest.mark.own_cluster]


@dataclass(frozen=True)
class Scenario:
    """How the second release of an application fails, and how its promotion ends."""

    fails: str = ""
    ends: tuple[str, ...] = ("RolledBack",)
    strategy: str = "HelmRollback"
    environment: str = "production"
    components: tuple[str, ...] = ("app",)
    is_first: bool = False
    """There is no release before it."""


SCENARIOS = {
    "succeeds": Scenario(ends=("Succeeded",)),
    "returns": Scenario(ends=("Succeeded",)),
    "removed": Scenario(ends=("Succeeded",)),
    "test": Scenario("test"),
    "test-held": Scenario("test", ("Failed",), "Manual"),
    "pre-hook": Scenario("pre-upgrade"),
    "half-held": Scenario("post-upgrade", ("Failed",), "Manual", components=("db", "app")),
    "replaced": Scenario("post-upgrade"),
    "replaced-held": Scenario("pre-upgrade", ("Failed",), "Manual"),
    "rollback-fails": Scenario("test", ("Failed",)),
    "first": Scenario("test", strategy="Uninstall", is_first=True),
    "first-held": Scenario("test", ("Failed",), "Manual", is_first=True),
    "aborted": Scenario("rollout", ("Aborted",)),
    "restarted": Scenario("rollout", ("Aborted",)),
    "job": Scenario(environment="strict"),
    # Its rollback has as little time.
    "timeout": Scenario("rollout", ("RolledBack", "Failed"), environment="hasty"),
}


def _environments(*, strict: bool) -> list[dict[str, Any]]:
    """Three guarded environments. With ``strict``, the Job fails in one, and another has no time for a rollout."""

    def environment(name: str, *, job_fails: bool = False, timeout: str = "10m") -> dict[str, Any]:
        container = {
            "name": "tests",
            "image": IMAGE,
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        }
        pod = {
            "metadata": {"annotations": {"lockflight.dev/kwok-fail": str(job_fails).lower()}},
            "spec": {
                "restartPolicy": "Never",
                "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
                "containers": [container],
            },
        }
        job = {"timeout": "5m", "template": {"spec": {"backoffLimit": 0, "template": pod}}}
        spec = {
            "promotesFrom": [],
            "target": {"namespace": f"endings-{name}"},
            "timeout": timeout,
            "drift": {"interval": "1m"},
            "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
            "exit": {"verification": [{"name": "smoke", "helmTest": {"timeout": "5m"}}, {"name": "job", "job": job}]},
        }
        return {"name": name, "tier": "Production", "spec": spec}

    hasty = environment("hasty", timeout="5s" if strict else "10m")
    return [environment("production"), environment("strict", job_fails=strict), hasty]


def _with_hooks(folder: Path) -> None:
    shutil.rmtree(folder / "templates")
    (folder / "values.schema.json").unlink(missing_ok=True)
    shutil.copytree(ROOT / "tests/data/charts/endings/templates", folder / "templates")


def _approved(stack: Stack, name: str, release: str, scenario: Scenario, **spec: Any) -> str:
    plan = {"strategy": scenario.strategy, **({"steps": ["ask"]} if scenario.strategy == "Manual" else {})}
    change = stack.change(name, release, scenario.environment, rollbackPlan=plan, **spec)
    stack.approve_plan(change)
    return change


def _promote(stack: Stack, application: str, edition: int, scenario: Scenario) -> str:
    """Promote a release in which every object, hook, and test differs from the one before."""
    replaces = application.startswith("replaced")
    fails = scenario.fails if edition == 2 else "pre-rollback" if application == "rollback-fails" else ""
    release = stack.release(
        f"{edition}.0.0",
        application=application,
        components=scenario.components,
        values={"edition": edition, "fails": fails, "immutable": replaces},
        **({"replace": [f"ConfigMap/{application}-app", f"Deployment/{application}-app"]} if replaces else {}),
    )
    _approved(stack, f"chg-{release}", release, scenario)
    return stack.promote(release, scenario.environment)


def _wait_for_end(stack: Stack, promotion: str, *phases: str) -> None:
    eventually(lambda: stack.status("lfpromo", promotion).get("finishedAt"), f"{promotion} to end")
    assert stack.status("lfpromo", promotion)["phase"] in phases, stack.condition("lfpromo", promotion, "Succeeded")


def _install(stack: Stack, application: str, scenario: Scenario) -> None:
    if not scenario.is_first:
        first = Scenario(strategy="Manual", environment=scenario.environment, components=scenario.components)
        _wait_for_end(stack, _promote(stack, application, 1, first), "Succeeded")


def _abort(stack: Stack, promotion: str) -> None:
    stack.kubectl("patch", "lfpromo", promotion, "--type=merge", "-p", '{"spec":{"abort":true}}', person="jo")
    _wait_for_end(stack, promotion, "Aborted")


def _play(stack: Stack, application: str, scenario: Scenario) -> None:
    """Bring the second release to its end. That of ``restarted`` is left in the middle of its rollout."""
    promotion, change = _promote(stack, application, 2, scenario), {"name": f"chg-{application}-2.0.0"}
    if scenario.ends == ("Aborted",):
        eventually(lambda: _live(stack, "configmap", f"{application}-app")["data"]["edition"] == "2", "the rollout")
        if application == "aborted":
            _abort(stack, promotion)
        return
    _wait_for_end(stack, promotion, *scenario.ends)
    if application == "returns":
        back = stack.promote("returns-1.0.0", "production", name="back", action="Rollback", changeRequestRef=change)
        _wait_for_end(stack, back, "Succeeded")
    if application == "removed":
        _approved(stack, "chg-away", "removed-2.0.0", Scenario(strategy="Manual"), action="Remove")
        _wait_for_end(stack, stack.promote("removed-2.0.0", "production", name="away", action="Remove"), "Succeeded")


def _side_by_side(stack: Stack, step: Callable[[Stack, str, Scenario], None]) -> None:
    with ThreadPoolExecutor(len(SCENARIOS)) as threads:
        for done in [threads.submit(step, stack, *each) for each in SCENARIOS.items()]:
            done.result()


def _live(stack: Stack, kind: str, name: str) -> dict[str, Any]:
    return stack.get(kind, name, f"{stack.name}-production")


def _wait_for_two_comparisons(stack: Stack, operator: Operator, clock: MovableClock) -> None:
    """Wait until every target was compared twice more."""

    def counts() -> Counter[str]:
        assert operator.process is not None
        with urlopen(f"http://127.0.0.1:{operator.process.port}/metrics", timeout=30) as answer:
            text = answer.read().decode()
        found = re.findall(
            rf'^lockflight_comparisons_total{{environment="(\w+)",stack="{stack.name}"}} (\d+)', text, re.MULTILINE
        )
        return Counter({environment: int(count) for environment, count in found})

    targets = Counter({e["metadata"]["name"]: len(e["status"]["targets"]) for e in stack.objects("lfenv")})
    wanted = counts() + targets + targets

    def compared() -> bool:
        # Each pause between two environments ends when the clock moves.
        clock.move_to(clock.now() + timedelta(seconds=10))
        return counts() >= wanted

    eventually(compared, "two comparisons of every target")


def _findings(stack: Stack) -> list[str]:
    rows = [row for change in stack.objects("lfchg") for row in change.get("status", {}).get("findings", [])]
    return [f"{row['object']}: {row['what']}" for row in rows]


def _warnings(stack: Stack) -> list[str]:
    """The warnings about environments."""
    return [
        event["message"]
        for event in stack.objects("events")
        if (event["type"], event["involvedObject"]["kind"]) == ("Warning", "Environment")
    ]


def _by_hand(stack: Stack, *arguments: str) -> bool:
    try:
        stack.kubectl(*arguments, person="gus", namespace=f"{stack.name}-production")
    except CommandFailedError:
        # The policy does not know yet that emergency access is open.
        return False
    return True


@pytest.mark.usefixtures("incident_managers")
def test_no_ending_of_a_promotion_is_a_finding_and_a_change_by_hand_is_one_alert(
    operator: Operator,
    clock: MovableClock,
    inbox: Inbox,  # noqa: F811
    tmp_path: Path,
) -> None:
    stack = Stack(operator.cluster, "endings", tmp_path)
    stack.install(_environments(strict=False), applications=list(SCENARIOS))
    stack.kubectl("create", "secret", "generic", "channel", f"--from-literal=url=http://127.0.0.1:{inbox.server_port}/")
    to = {"webhook": {"secretRef": {"name": "channel"}}}
    stack.create("Notifier", "channel", {"to": to, "news": ["Unauthorized"]}, person="petra")
    for name in ("app", "db"):
        for version in ("1.0.0", "2.0.0"):
            stack.chart(version, name=name, edit=_with_hooks)
    _side_by_side(stack, _install)
    stack.install(_environments(strict=True), applications=list(SCENARIOS))
    _side_by_side(stack, _play)
    operator.kill()
    operator.start()
    _abort(stack, "restarted-2.0.0-production")

    _wait_for_two_comparisons(stack, operator, clock)

    assert _findings(stack) == []
    assert [change["metadata"]["name"] for change in stack.objects("lfchg") if "unauthorized" in change["spec"]] == []
    assert (_warnings(stack), inbox.items) == ([], [])
    for environment in ("production", "strict", "hasty"):
        conditions = [stack.condition("lfenv", environment, name)["status"] for name in ("LiveObjectsMatch", "Drifted")]
        assert conditions == ["True", "False"], environment
    trail = [r["spec"] for r in stack.objects("auditrecords", namespace="lockflight-system")]
    assert [r for r in trail if r["stack"] == stack.name and r["action"] == "Unauthorized"] == []

    # The same targets are still watched: a hook's object, one of a failed release, and two fields of a running one.
    target = f"{stack.name}-production"
    stack.kubectl(
        "create",
        "rolebinding",
        "firefighters",
        "--clusterrole=edit",
        "--group=lockflight-break-glass",
        namespace=target,
    )
    assert stack.lockflight("guard", "open", target, "--reason", "INC-1", person="ines").returncode == 0
    patch = ("--type=merge", "-p", '{"data":{"edition":"0","extra":"x"}}')
    for name in ("test-app-hook", "half-held-app", "succeeds-app"):
        eventually(partial(_by_hand, stack, "patch", "configmap", name, *patch), f"{name} to be changed")
    assert stack.lockflight("guard", "close", target, person="ines").returncode == 0
    _wait_for_two_comparisons(stack, operator, clock)
    findings = _findings(stack)
    changed = sorted(text.split(":")[0] for text in findings if "data.edition was changed" in text)
    assert changed == ["ConfigMap half-held-app", "ConfigMap succeeds-app", "ConfigMap test-app-hook"]
    advance_until(clock, lambda: len(inbox.items) >= 4, "the alerts")

    # Neither a restart nor the revert adds anything.
    operator.stop()
    operator.start()
    reverted = stack.lockflight("drift", "revert", "succeeds", "--env", "production", "-y", person="jo")
    assert reverted.returncode == 0, reverted.stderr
    advance_until(clock, lambda: _live(stack, "configmap", "succeeds-app")["data"] == {"edition": "2"}, "the revert")
    _wait_for_two_comparisons(stack, operator, clock)
    assert _findings(stack) == findings
    objects = [*changed, f"Namespace/{target}"]
    assert sorted(item["title"] for item in inbox.items) == [f"Unauthorized change in production: {o}" for o in objects]
    assert sorted(text.split(":")[0] for text in _warnings(stack) if "see change" in text) == objects
