"""Break-glass access to production, and the review that it requires."""

import json

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import OTHER_IMAGE, Stack, eventually

PRODUCTION = [
    {
        "name": "production",
        "tier": "Production",
        "spec": {
            "promotesFrom": [],
            "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}},
        },
    },
]


def _in_production(stack: Stack) -> str:
    """The running release in production, and its target namespace."""
    stack.install(PRODUCTION)
    release = stack.release("1.0.0")
    promotion = stack.promote(release, "production")
    change = stack.change("chg-1", release)
    stack.approve_plan(change)
    stack.wait_for_phase(promotion, "Succeeded")
    return f"{stack.name}-production"


def _set_image(stack: Stack, target: str) -> None:
    (deployment,) = json.loads(stack.kubectl("get", "deployments", "-o", "json", namespace=target))["items"]
    name, container = deployment["metadata"]["name"], deployment["spec"]["template"]["spec"]["containers"][0]["name"]
    stack.kubectl("set", "image", f"deployment/{name}", f"{container}={OTHER_IMAGE}", person="gus", namespace=target)


def _findings(stack: Stack, record: str) -> list[dict[str, str]]:
    found: list[dict[str, str]] = stack.status("lfchg", record).get("findings", [])
    return found


@pytest.mark.usefixtures("incident_managers")
def test_changes_made_with_break_glass_access_need_a_review(stack: Stack) -> None:
    target = _in_production(stack)
    # The right to write is the group's by RBAC; whether it may, the guard says.
    group = "--group=lockflight-break-glass"
    stack.kubectl("create", "rolebinding", "firefighters", "--clusterrole=edit", group, namespace=target)
    with pytest.raises(CommandFailedError, match="promote a release instead"):
        _set_image(stack, target)

    refused = stack.lockflight("guard", "open", target, "--reason", "INC-4711", person="gus")
    assert (refused.returncode, "break-glass" in refused.stderr or "forbidden" in refused.stderr) == (1, True)
    opened = stack.lockflight("guard", "open", target, "--reason", "INC-4711: checkout down", person="ines")
    assert opened.returncode == 0, opened.stderr
    eventually(lambda: _passes(stack, target), "the glass to be broken")

    record = f"unauthorized-production-{stack.name}"
    written = eventually(
        lambda: [f for f in _findings(stack, record) if f.get("changedBy") == "gus"], "what gus wrote to be found"
    )
    assert "with emergency access" in written[0]["what"]

    def found(words: str, who: str = "") -> bool:
        return any(words in f["what"] and f.get("changedBy", "").startswith(who) for f in _findings(stack, record))

    eventually(lambda: found("INC-4711: checkout down", "ines"), "who broke the glass to be found")
    eventually(lambda: found(OTHER_IMAGE), "the image to be found")
    eventually(
        lambda: stack.condition("lfenv", "production", "LiveObjectsMatch").get("status") == "False", "the environment"
    )

    closed = stack.lockflight("guard", "close", target, person="ines")
    assert closed.returncode == 0, closed.stderr
    (opening,) = eventually(
        lambda: [each for each in stack.status("lfchg", record)["openings"] if "closedAt" in each], "its closing"
    )
    # The operator takes this time from the API server's managedFields.
    assert opening["since"] <= opening["endedAt"] <= opening["closedAt"]
    regularized = stack.lockflight("change", "regularize", record, "--incident", "INC-4711", person="jo")
    assert regularized.returncode == 0, regularized.stderr
    assert stack.get("lfchg", record)["spec"]["incident"]["id"] == "INC-4711"
    eventually(lambda: stack.status("lfchg", record)["phase"] == "Review", "the review to be due")
    review = {"role": "cab", "outcome": "Successful", "summary": "the queue runs again"}
    stack.append("bob", "lfchg", record, "review", review)
    eventually(lambda: stack.status("lfchg", record).get("phase") == "Closed", "the review to close it")


def _passes(stack: Stack, target: str) -> bool:
    """Retry, because the API server learns of a changed namespace a moment later."""
    try:
        _set_image(stack, target)
    except CommandFailedError:
        return False
    return True
