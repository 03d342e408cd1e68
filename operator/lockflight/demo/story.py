"""Plays the first act of the demo: one release reaches production, and others are stopped.

Each step of ``tell`` is a chapter, which runs real commands as sample people through ``narrator.py``.
"""

import json
from pathlib import Path
from typing import Any

from lockflight.demo.narrator import DemoError, Narrator, Steps

STACK = "payments"
SWAPPED = "registry.example/elsewhere@sha256:" + "b" * 64

VALUES: dict[str, Any] = {
    "stack": STACK,
    "environments": [
        {"name": "local", "tier": "Local"},
        {"name": "integration", "tier": "Integration"},
        {
            "name": "system-test",
            "tier": "SystemTest",
            "spec": {"exit": {"verification": [{"name": "smoke", "helmTest": {"timeout": "1m"}}]}},
        },
        {"name": "uat", "tier": "UAT"},
        {
            "name": "production",
            "tier": "Production",
            "spec": {
                "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}},
                "exit": {
                    "verification": [{"name": "smoke", "helmTest": {"timeout": "1m"}}],
                    "signOffs": [{"role": "business", "count": 1}],
                },
            },
        },
    ],
    "people": {
        "releasers": [{"kind": "Group", "name": "developers"}, {"kind": "User", "name": "robot-ci"}],
        "approvers": {"cab": [{"kind": "Group", "name": "cab"}]},
        "signers": {
            "qa": [{"kind": "Group", "name": "qa"}],
            "business": [{"kind": "Group", "name": "business"}],
        },
        "governors": [{"kind": "Group", "name": "platform"}],
    },
}
FREEZE = {
    "reason": "Quarter end",
    "timeZone": "Europe/Berlin",
    "start": "2026-01-01T00:00:00",
    "environments": {"tiers": ["Production"]},
}
CHANGE = {
    "type": "Normal",
    "title": "Payments 1.0.0",
    "reason": "First release to customers",
    "environments": ["production"],
    "risk": {"assessment": "First release, no users depend on it yet. Tested in UAT."},
    "impact": {"security": "none"},
    "rollbackPlan": {"strategy": "Uninstall", "steps": ["helm uninstall payments-app"]},
}


def tell(n: Narrator, work: Path) -> None:
    """Run this part of the demo. Raises DemoError if something unexpected happens."""
    s = Steps(n, STACK, work)
    _stack(s)
    _charts(s)
    _climb(s)
    _production(s)
    _broken(s)
    _skip(s)
    _swapped(s)
    _end(s)


def _stack(s: Steps) -> None:
    s.n.chapter(
        "A platform engineer creates the stack",
        "Five environments with their namespaces and permissions. All other settings come from the tiers.",
    )
    s.install(VALUES)
    s.kubectl("jo", "get", "lfenv")


def _charts(s: Steps) -> None:
    s.n.chapter(
        "CI builds charts and pushes them to the registry",
        "Charts are identified by digest, so that every gate checks exactly the same content.",
    )
    for version, fails in (("1.0.0", False), ("1.1.0", True), ("1.2.0", False)):
        digest = s.push(version, fails=fails)
        s.n.because(f"payments {version} is {digest[:19]}…" + (" (its test will fail)" if fails else ""))


def _climb(s: Steps) -> None:
    s.n.chapter(
        "Release 1.0.0 is promoted to UAT",
        "Below UAT, promotion is automatic. Testers and business sign off with one kubectl command.",
    )
    release = s.release("1.0.0")
    s.passed(f"{release}-integration", "Succeeded")
    s.passed(f"{release}-system-test", "AwaitingSignOff")
    s.kubectl("jo", "get", "lfpromo")
    s.sign("quinn", f"{release}-system-test", "qa")
    s.through_uat(release)


def _production(s: Steps) -> None:
    release = f"{STACK}-1.0.0"
    s.n.chapter("Production is closed: no change covers this release", "The promotion waits and shows what is missing.")
    promotion = s.promote(release, "production")
    s.n.until("the gates to be evaluated", lambda: bool(s.status("lfpromo", promotion).get("gates")))
    s.lockflight("jo", "why", promotion)

    s.n.chapter(
        "A freeze starts, and a change is created",
        "During the freeze, nothing is deployed to production, even with approvals.",
    )
    s.write("alice", "FreezeWindow", "quarter-end", FREEZE)
    s.write("dora", "ChangeRequest", "chg-1042", CHANGE | {"releaseRef": {"name": release}})
    s.planned("lfchg", "chg-1042")
    s.lockflight("alice", "diff", "chg-1042")

    s.n.chapter(
        "The CAB approves with plain kubectl",
        "The API server records who approved. Nobody can approve in another person's name.",
    )
    s.approve("dora", "lfchg", "chg-1042", refused=True)
    s.n.because("dora is a member of the CAB but created this change, so she cannot approve it")
    s.approve("alice", "lfchg", "chg-1042")
    s.approve("bob", "lfchg", "chg-1042")
    s.n.until("the approval to be counted", lambda: s.condition("lfchg", "chg-1042", "Approved") == "True")
    s.kubectl("bob", "get", "lfchg")
    s.n.until("the freeze to pause the promotion", lambda: s.phase(promotion) == "OnHold")
    s.kubectl("jo", "get", "lfpromo", promotion)

    s.n.chapter(
        "The freeze is lifted",
        "The promotion continues automatically: all gates are evaluated again, then Helm deploys.",
    )
    s.lockflight("alice", "freeze", "lift", "quarter-end", "--reason", "books are closed")
    s.passed(promotion, "AwaitingSignOff")
    s.sign("carol", promotion, "business")
    s.kubectl("jo", "get", "lfpromo", promotion)


def _broken(s: Steps) -> None:
    s.n.chapter(
        "1.1.0 fails its verification in system test", "All components are rolled back to the last verified release."
    )
    promotion = f"{s.release('1.1.0')}-system-test"
    s.n.until(f"{promotion} to be rolled back", lambda: s.phase(promotion) == "RolledBack", 120)
    s.lockflight("jo", "why", promotion)
    s.n.run("admin", ["helm", "history", "payments-app", "-n", "payments-system-test"])


def _skip(s: Steps) -> None:
    s.n.chapter(
        "1.2.0 tries to skip UAT", "Every release must pass the upstream environments, identified by its digest."
    )
    release = s.release("1.2.0")
    promotion = s.promote(release, "production")
    s.n.until("the gates to be evaluated", lambda: bool(s.status("lfpromo", promotion).get("gates")))
    gate = s.gate(promotion, "Order")
    if gate["outcome"] in ("Passed", "NotApplicable"):
        msg = f"the gate Order let {release} skip UAT: {gate}"
        raise DemoError(msg)
    s.lockflight("jo", "why", promotion)


def _swapped(s: Steps) -> None:
    s.n.chapter(
        "The values of an environment replace the image",
        "Configuration may differ between environments, but images must be the ones that passed upstream.",
    )
    swap = json.dumps({"spec": {"values": {"image": SWAPPED}}})
    s.kubectl("petra", "patch", "lfenv", "production", "--type=merge", "-p", swap)
    name = f"{STACK}-1.0.0-again"
    spec = {"releaseRef": {"name": f"{STACK}-1.0.0"}, "environmentRef": {"name": "production"}}
    s.write("jo", "Promotion", name, spec)
    s.n.until("the replaced image to be detected", lambda: s.gate(name, "Artifacts")["outcome"] == "Denied")
    s.lockflight("jo", "why", name)
    patch = '[{"op":"remove","path":"/spec/values"}]'
    s.kubectl("petra", "patch", "lfenv", "production", "--type=json", "-p", patch)


def _end(s: Steps) -> None:
    s.n.chapter("Final state", "The board of Lockflight, and the releases in Helm.")
    s.lockflight("jo", "board")
    s.n.run("admin", ["helm", "list", "-A", "--filter", "payments-app"])
