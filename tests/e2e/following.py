"""People who do what ``status.nextSteps`` says, with kubectl."""

import json
import subprocess
from datetime import datetime, timedelta
from typing import Any

from tests.e2e.company import CAB, CI, Company
from tests.printed import PLACEHOLDER
from tests.waiting import eventually

PEOPLE = {"requester": ["sam"], "delivery team": ["sam"], "platform team": ["petra"], "qa": ["quinn"]}
PEOPLE |= {"business": ["carol"], "ecab": ["erin"], "cab": [*CAB, "cora"]}
TYPED = dict.fromkeys(("TITLE", "WHY", "RISK", "IMPACT", "SUMMARY"), "As agreed") | {"RESULT": "Passed"}


def take(company: Company, step: dict[str, Any]) -> None:
    """Somebody whom the step names runs its kubectl command."""
    assert "kubectl" in step, step
    people = [CI] if step["action"] == "Report" else PEOPLE[step["who"]]
    person = next(each for each in people if each not in step.get("barred", ()))
    command = PLACEHOLDER.sub(lambda word: TYPED[word[0]], step["kubectl"])
    environment = {**company.cluster.env, "KUBECONFIG": str(company.cluster.kubeconfig(person))}
    subprocess.run(["sh", "-c", command], env=environment, check=True)


def follow(
    company: Company,
    kind: str,
    name: str,
    until: str | None = None,
    before: datetime | None = None,
    live: str = "",
) -> list[str]:
    """Take the first step, until there is none or it has the action ``until``. Returns the actions of people.

    It also ends at a step that is not due ``before`` that time, or once the promotion ``live`` has succeeded.
    """
    actions: list[str] = []
    step: dict[str, Any] = {}

    def new_step() -> list[dict[str, Any]]:
        status = json.loads(company.stacks["shop"].kubectl("get", kind, name, "-o", "json", person="sam"))["status"]
        first = status.get("nextSteps", [{}])[0]
        is_new = any(first.get(field) != step.get(field) for field in ("what", "count"))
        return [first] if is_new and first.get("action") != "UnderWay" else []

    while (step := eventually(new_step, f"a step of {name} after {step}")[0]).get("action") not in (None, until):
        if live and company.stacks["shop"].status("lfpromo", live).get("phase") == "Succeeded":
            break
        if "at" in step and company.clock.now() < (due := datetime.fromisoformat(step["at"])):
            if before is not None and due >= before:
                break
            company.clock.move_to(due + timedelta(seconds=1))
        if step["action"] != "Wait":
            take(company, step)
            actions.append(step["action"])
    return actions
