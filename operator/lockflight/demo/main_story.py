"""The short demo: one release on its way through five environments to production."""

import shlex
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import yaml

from lockflight.assets import asset
from lockflight.demo.narrator import EVIDENCE, Narrator, Steps
from lockflight.demo.story import STACK, VALUES
from lockflight.devcluster.operator import NAMESPACE

RELEASE: Final = f"{STACK}-1.0.0"
PRODUCTION: Final = f"{RELEASE}-production"
CHANGE: Final = "chg-1042"

WHERE_NEXT: Final = """\
Where to go next
  make bank                a sample bank in the browser, with a train to take to production (lockflight demo --bank)
  docs/concepts.md         the ideas behind what you saw, on one page
  docs/process.md          set up your own process: environments, release trains, freezes, and changes
  lockflight --help        the commands, by who uses them (in a checkout, first: . .venv/bin/activate)
  make demo TOUR=1         the long tour: failures, emergencies, hotfixes, drift (lockflight demo --tour)"""


def tell(n: Narrator, work: Path) -> None:
    """Run the demo. Raises DemoError if something unexpected happens."""
    s = Steps(n, STACK, work)
    _stack(s)
    _release(s)
    _sign_offs(s)
    _closed_gate(s)
    _approval(s)
    _production(s)
    _audit_trail(s)


def _stack(s: Steps) -> None:
    s.n.chapter(
        "The platform team creates five environments",
        "They belong to one team, and together they are its stack. A release passes them in this order.",
    )
    install = ["helm", "upgrade", "--install", STACK]
    options = ["-n", NAMESPACE, "-f"]
    s.n.run(
        "admin",
        [*install, str(asset("charts/lockflight-stack")), "--disable-openapi-validation", *options, "-"],
        comment=shlex.join([*install, "charts/lockflight-stack", *options, f"{STACK}.yaml"]),
        stdin=yaml.safe_dump(VALUES),
        quiet=True,
    )
    s.n.until("the environments to be ready", lambda: s.condition("lfenv", "production", "Ready") == "True")
    s.n.because(" → ".join(environment["name"] for environment in VALUES["environments"]))


def _release(s: Steps) -> None:
    s.n.chapter(
        "CI creates a release",
        "It names a Helm chart and the test results, and never changes. Up to system-test, it moves by itself.",
    )
    s.push("1.0.0")
    lines = (
        ["release", "create", "--application", STACK, "--version", "1.0.0"],
        ["--chart", f"oci://{s.n.cluster.registry}/charts/{STACK}", "--branch", "main", "--tag", "v1.0.0"],
        [word for kind in EVIDENCE for word in ("--evidence", f"{kind}=Passed")],
    )
    _lockflight(s, "robot-ci", lines)
    _reach(s, f"{RELEASE}-system-test", "AwaitingSignOff")
    s.lockflight("jo", "board")
    s.n.because("a promotion takes one release to one environment; ? means that it waits for a sign-off")


def _sign_offs(s: Steps) -> None:
    s.n.chapter(
        "People sign off what they have tested",
        "quinn is a tester, jo a developer, and carol speaks for the business.",
    )
    _sign_off(s, "quinn", f"{RELEASE}-system-test", "qa", piped_to="")
    promotion = s.promote(RELEASE, "uat")
    _sign_off(s, "carol", promotion, "business")


def _closed_gate(s: Steps) -> None:
    s.n.chapter(
        "Production is closed, and says why",
        "Each rule of an environment is a gate. Nothing is deployed until all of them are open.",
    )
    s.promote(RELEASE, "production")
    s.n.until("the sign-off in uat to count", lambda: s.gate(PRODUCTION, "Order")["outcome"] == "Passed")
    _lockflight(s, "jo", [["why", PRODUCTION]], piped_to="sed '/^Open/,$d'")
    s.n.because("production needs a change: a request to deploy exactly this release, which others approve")


def _approval(s: Steps) -> None:
    s.n.chapter(
        "The change advisory board (CAB) approves, during a freeze",
        "dora raises the change. An approval is a patch of its status, and the API server itself records who sent it.",
    )
    s.lockflight("alice", "freeze", "now", "--name", "quarter-end", "--tier", "Production", "--reason", "Quarter end")
    lines = (
        ["change", "new", "--name", CHANGE, "--release", RELEASE, "--env", "production"],
        ["--assessment", "Nobody depends on it yet", "--security-impact", "none"],
    )
    _lockflight(s, "dora", lines, piped_to="head -n 1")
    s.planned("lfchg", CHANGE)
    s.approve("dora", "lfchg", CHANGE, refused=True)
    s.n.because("dora is on the CAB, but nobody approves their own change")
    s.approve("alice", "lfchg", CHANGE)
    s.approve("bob", "lfchg", CHANGE)
    s.n.until("the approvals to be counted", lambda: s.condition("lfchg", CHANGE, "Approved") == "True")
    s.n.until("the gate to open", lambda: s.gate(PRODUCTION, "ChangeControl")["outcome"] == "Passed")
    _reach(s, PRODUCTION, "OnHold")
    s.n.because("two approvals are enough, but the freeze still holds")
    s.lockflight("jo", "board")


def _production(s: Steps) -> None:
    s.n.chapter(
        "The freeze ends, and the release goes live",
        "Lockflight checks every gate again, deploys with Helm, and runs the chart's tests.",
    )
    s.lockflight("alice", "freeze", "lift", "quarter-end", "--reason", "The books are closed")
    _sign_off(s, "carol", PRODUCTION, "business")
    s.lockflight("jo", "board")


def _audit_trail(s: Steps) -> None:
    s.n.chapter("Every step is on record", "The audit trail is a hash chain, so a missing or edited record is noticed.")
    _lockflight(s, "admin", [["audit", "show", CHANGE]], piped_to="sed '/^  what:/,/^$/d; /^Basis/,$d'")
    s.lockflight("admin", "audit", "verify")


def _lockflight(s: Steps, person: str, lines: Sequence[Sequence[str]], *, piped_to: str = "") -> None:
    """Run a command that is typed on several lines, or whose output is shortened by another program."""
    lines = [["lockflight", "-n", STACK, *lines[0]], *lines[1:]]
    command, typed = [word for line in lines for word in line], " \\\n      ".join(map(shlex.join, lines))
    if not piped_to:
        s.n.run(person, command, comment=typed)
        return
    output = s.n.run(person, command, comment=f"{typed} | {piped_to}", quiet=True)
    s.n.show(subprocess.run(shlex.split(piped_to), input=output, capture_output=True, text=True, check=True).stdout)


def _sign_off(s: Steps, person: str, promotion: str, role: str, *, piped_to: str = "tail -n 1") -> None:
    _reach(s, promotion, "AwaitingSignOff")
    _lockflight(s, person, [["sign-off", promotion, "--role", role, "--yes"]], piped_to=piped_to)
    _reach(s, promotion, "Succeeded")


def _reach(s: Steps, promotion: str, phase: str) -> None:
    s.n.until(f"promotion {promotion} to reach {phase}", lambda: s.phase(promotion) == phase, 120)
