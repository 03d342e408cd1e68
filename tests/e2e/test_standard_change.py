"""Standard changes within and beyond their pattern."""

import pytest

from tests.e2e.stack import Stack, eventually

pytestmark = pytest.mark.real_pods

ENVIRONMENTS = [
    {"name": "integration", "tier": "Integration"},
    {
        "name": "production",
        "tier": "Production",
        "spec": {
            "promotesFrom": ["integration"],
            "changeControl": {
                "standard": {"catalog": [{"role": "cab", "count": 2}]},
                "normal": {"approvals": [{"role": "cab", "count": 1}]},
            },
        },
    },
]


def _standard(stack: Stack, version: str, **values: object) -> str:
    """Create a release that passed integration, and a standard change for it. Returns its promotion."""
    release = stack.release(version, values=values)
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    stack.change(
        f"std-{version}",
        release,
        type="Standard",
        standardChangeRef={"name": "patch-upgrade"},
        rollbackPlan={"strategy": "HelmRollback"},
    )
    return stack.promote(release, "production")


def test_a_standard_change_needs_no_approval_unless_it_exceeds_its_pattern(stack: Stack) -> None:
    stack.install(ENVIRONMENTS)
    stack.page_has_version = False
    first = stack.release("1.0.0")
    stack.wait_for_phase(f"{first}-integration", "Succeeded")
    stack.change("chg-1", first)
    stack.approve("chg-1", "alice")
    stack.wait_for_phase(stack.promote(first, "production"), "Succeeded")
    pattern = {
        "applications": [stack.name],
        "environments": ["production"],
        "kinds": ["Deployment", "ConfigMap"],
    }
    spec = {"title": "Patch upgrade", "pattern": pattern, "securityImpact": "none", "validUntil": "2099-12-31"}
    stack.create("StandardChange", "patch-upgrade", spec, person="petra")
    eventually(lambda: stack.status("lfstd", "patch-upgrade").get("planDigest"), "the pattern to be looked at")
    for person in ("alice", "bob"):
        stack.append(person, "lfstd", "patch-upgrade", "approvals", {"role": "cab", "decision": "Approved"})

    stack.wait_for_phase(_standard(stack, "1.0.1"), "Succeeded")
    assert stack.status("lfchg", "std-1.0.1")["usedBy"]
    eventually(lambda: stack.status("lfstd", "patch-upgrade").get("used") == 1, "the use to be on record")

    beyond = _standard(stack, "1.0.2", replicas=3)
    message = stack.wait_for_gate(beyond, "StandardPattern", "PatternExceeded")
    assert "values /replicas (allowed: none)" in message
    assert "create a normal change; lockflight " in message
    assert stack.status("lfpromo", beyond)["phase"] == "Waiting"
