"""Plays the third act of the demo: evidence, data classes, dependencies, drift, and rollback.

Each step of ``tell`` is a chapter, which runs real commands as sample people through ``narrator.py``.
"""

import json
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from lockflight.demo.narrator import DemoError, Narrator, Steps

STACK = "ledger"

BELOW_UAT = ("static-analysis", "unit-tests")
PEOPLE = {
    "releasers": [{"kind": "Group", "name": "developers"}, {"kind": "User", "name": "robot-ci"}],
    "approvers": {"cab": [{"kind": "Group", "name": "cab"}]},
    "signers": {"business": [{"kind": "Group", "name": "business"}]},
    "attesters": {kind: [{"kind": "User", "name": "robot-ci"}] for kind in BELOW_UAT},
    "governors": [{"kind": "Group", "name": "platform"}],
}
SMOKE = {"verification": [{"name": "smoke", "helmTest": {"timeout": "1m"}}]}
VALUES: dict[str, Any] = {
    "stack": STACK,
    "applications": [STACK],
    "environments": [
        {
            "name": "integration",
            "tier": "Integration",
            "spec": {"exit": SMOKE, "values": {"message": "Only a test"}},
        },
        {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": ["integration"], "values": {"replicas": 2}}},
        {
            "name": "production",
            "tier": "Production",
            "spec": {
                "promotesFrom": ["uat"],
                "values": {"replicas": 3},
                "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
                "drift": {"mode": "Detect", "interval": "1m"},
            },
        },
    ],
    "people": PEOPLE,
}


def tell(n: Narrator, work: Path) -> None:
    """Run this part of the demo. Raises DemoError if something unexpected happens."""
    s = Steps(n, STACK, work)
    first = _evidence(s)
    _forecast(s, first)
    _configuration(s, first)
    _data(s)
    _second(s)
    _needs(s)
    _drift(s)
    _back(s)
    _documents(s, first)


def _evidence(s: Steps) -> str:
    s.n.chapter(
        "Third act: evidence can follow later",
        "The CI of team ledger creates the release first and attests the test results when they are ready.",
    )
    s.install(VALUES)
    auditor = ["--clusterrole=lockflight-auditor", "--group=platform", "-n", "lockflight-system"]
    s.n.run("admin", ["kubectl", "create", "rolebinding", "platform-reads", *auditor])
    for version in ("1.0.0", "1.1.0", "1.2.0"):
        s.push(version)
    release = s.release("1.0.0", "--scope", "LED-17=Balances per day", evidence=())
    promotion = f"{release}-integration"
    s.n.because(s.judged(promotion, "Evidence", "EvidenceMissing"))
    report = _junit(s.work)
    s.lockflight("jo", "attest", release, "--junit", str(report), refused=True)
    s.lockflight("robot-ci", "attest", release, "--junit", str(report))
    s.lockflight("robot-ci", "attest", release, "--sarif", str(_sarif(s.work)))
    s.passed(promotion, "Succeeded")
    return release


def _forecast(s: Steps, release: str) -> None:
    s.n.chapter(
        "How long will it take?", "Lockflight evaluates the gates at future times, assuming that everybody acts now."
    )
    s.lockflight("petra", "plan", release, "--env", "production")


def _configuration(s: Steps, release: str) -> None:
    s.n.chapter(
        "Where does this value come from?", "Values come from several layers. Lockflight shows the source of each one."
    )
    s.through_uat(release)
    s.lockflight("petra", "values", release, "--env", "uat")
    _into_production(s, release, "chg-1")
    s.lockflight("petra", "compare", "uat", "production")


def _data(s: Steps) -> None:
    s.n.chapter(
        "Customer data stays in production",
        "A release declares the data it contains, and the declaration is part of its digest.",
    )
    chart = {"oci": f"oci://{s.n.cluster.registry}/charts/{STACK}", "version": "1.1.0", "digest": s.digests["1.1.0"]}
    component = {"name": "app", "chart": chart, "data": [{"name": "ledger-copy", "class": "Production"}]}
    release = f"{STACK}-1.1.0-copy"
    source = {"branch": "main", "tag": "v1.1.0"}
    s.write(
        "robot-ci",
        "Release",
        release,
        {"application": STACK, "version": "1.1.0-copy", "source": source, "components": [component]},
    )
    s.n.until(f"integration to refuse {release}", lambda: "refusals" in s.status("lfrel", release))
    s.n.because(s.status("lfrel", release)["refusals"][0]["message"])


def _second(s: Steps) -> None:
    s.n.chapter("1.1.0 is promoted to production", "The same gates and exactly the same images everywhere.")
    release = s.release("1.1.0", "--scope", "LED-21=Month-end totals", evidence=BELOW_UAT)
    s.passed(f"{release}-integration", "Succeeded")
    s.through_uat(release)
    _into_production(s, release, "chg-2")


def _needs(s: Steps) -> None:
    s.n.chapter(
        "A release requires another application",
        "It waits until the other application is running and verified in the same environment.",
    )
    release = s.release("1.2.0", "--requires", "rates=>=2.0.0", evidence=BELOW_UAT)
    s.n.because(s.judged(f"{release}-integration", "Requires", "RequirementMissing"))


def _drift(s: Steps) -> None:
    target = f"{STACK}-production"
    s.n.chapter(
        "Somebody scales production manually at night",
        "This requires break-glass access, which is recorded. Lockflight detects every field that differs from the "
        "promotion.",
    )
    _firefighters(s, target)
    scale = ["kubectl", "scale", "deployment/ledger-app", "--replicas=7", "-n", target]
    s.n.run("gus", scale, refused=True)
    s.lockflight("ines", "guard", "open", target, "--reason", "INC-91: month-end is slow")
    s.n.until("break-glass access", lambda: s.n.succeeds("gus", [*scale, "--dry-run=server"]))
    s.n.run("gus", scale)
    s.lockflight("ines", "guard", "close", target)
    s.n.until("the drift to be detected", lambda: bool(s.status("lfenv", "production").get("drift")), 150)
    s.lockflight("jo", "drift", "show", "--env", "production")


def _back(s: Steps) -> None:
    s.n.chapter(
        "Rollback to the verified release",
        "The rollback is covered by the approval of the change. It also corrects the number of replicas.",
    )
    output = s.lockflight("jo", "rollback", STACK, "--env", "production")
    promotion = output.split("/", 1)[1].split()[0]
    s.passed(promotion, "Succeeded")
    running = s.n.run("admin", ["kubectl", "get", "deployment/ledger-app", "-n", f"{STACK}-production"])
    if "/3 " not in running:
        msg = "the rollback did not restore 3 replicas"
        raise DemoError(msg)


def _firefighters(s: Steps, target: str) -> None:
    job, may = "lockflight-incident-manager", ["--clusterrole=edit", "--group=lockflight-break-glass"]
    s.n.run("admin", ["kubectl", "create", "clusterrolebinding", job, f"--clusterrole={job}", "--group=incident"])
    s.n.run("admin", ["kubectl", "create", "rolebinding", "firefighters", *may, "-n", target])


def _documents(s: Steps, release: str) -> None:
    s.n.chapter("Reports for auditors", "Created from the objects and the audit trail.")
    # PDF needs an optional library, which a plain installation does not have.
    name = "ledger-1.0.0.pdf" if find_spec("fpdf") else "ledger-1.0.0.html"
    s.lockflight("petra", "report", "release", release, "--file", str(s.work / name))
    s.lockflight("petra", "report", "environment", "production")


def _into_production(s: Steps, release: str, change: str) -> None:
    arguments = ("--release", release, "--env", "production", "--name", change)
    s.lockflight("jo", "change", "new", *arguments, "--assessment", "tested in UAT", "--security-impact", "none")
    s.approve("alice", "lfchg", change)
    s.passed(s.promote(release, "production"), "Succeeded")


def _junit(work: Path) -> Path:
    path = work / "junit.xml"
    path.write_text('<testsuite name="ledger" tests="1"><testcase classname="ledger" name="balances"/></testsuite>\n')
    return path


def _sarif(work: Path) -> Path:
    path = work / "lint.sarif"
    run = {"tool": {"driver": {"name": "lint"}}, "results": []}
    path.write_text(json.dumps({"version": "2.1.0", "runs": [run]}))
    return path
