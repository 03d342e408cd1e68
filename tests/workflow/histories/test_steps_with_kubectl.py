"""Under the generated rules, the steps in statuses suit people who create each object by themselves."""

import json
import shlex
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.workflow.company import Company, live


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


async def steps(company: Company, kind: str, name: str) -> list[dict[str, Any]]:
    await company.settle()
    return list((await company.status(kind, name))["nextSteps"])


def specs_in(step: dict[str, Any]) -> list[dict[str, Any]]:
    return [json.loads(word)["spec"] for word in shlex.split(step["kubectl"]) if word.startswith("{")]


async def test_an_emergency_is_promoted_before_the_sign_off_that_it_may_skip(company: Company) -> None:
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.emergency("inc-77", fix, "HelmRollback")
    await company.settle()
    company.decide("ChangeRequest", company.stack, "inc-77", "erin", role="ecab")
    first, *others = await steps(company, "ChangeRequest", "inc-77")
    assert first["what"] == f"promote {fix} to production"
    assert not [each for each in others if each["action"] == "SignOff"]

    await company.create("Promotion", "fix", *specs_in(first))
    await company.settle()
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.promote(fix, "uat")
    await company.settle()
    await company.accept(fix, "business")
    (soak,) = (each for each in await steps(company, "ChangeRequest", "inc-77") if "soak" in each["what"])
    assert (soak["action"], soak["at"][:10]) == ("Wait", f"{company.clock.now() + timedelta(days=1):%Y-%m-%d}")


async def test_no_status_advises_a_second_promotion_while_the_first_is_being_recorded(
    company: Company, monkeypatch: pytest.MonkeyPatch
) -> None:
    advised, patch_status = set[str](), company.cluster.patch_status

    async def note(kind: str, namespace: str, name: str, patch: dict[str, Any], **options: Any) -> Any:
        advised.update(each["what"] for each in patch.get("nextSteps") or ())
        return await patch_status(kind, namespace, name, patch, **options)

    monkeypatch.setattr(company.cluster, "patch_status", note)
    release = await company.build("payments", "1.1.0")
    await company.approved("chg-2", release, "HelmRollback")
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.until("2027-02-17")
    await company.accept(release, "business")
    await company.until("2027-02-24")
    assert await company.running("production") == {"app": "1.1.0"}
    assert f"sign off {release} in uat" in advised
    assert not [each for each in advised if each.startswith("promote")]


async def test_the_command_that_raises_a_change_has_a_rollback_plan_that_works(company: Company) -> None:
    release = await company.build("payments", "1.1.0")
    (raising,) = (each for each in await steps(company, "Release", release) if each["action"] == "RaiseChange")
    await company.create("ChangeRequest", "chg-2", *specs_in(raising))
    await company.settle()
    assert "missingStatements" not in await company.status("ChangeRequest", "chg-2")


@pytest.mark.parametrize(("values", "entry"), [({}, None), ({"values": {"replicaCount": 2}}, {"hold": None})])
async def test_ending_the_hold_of_an_application_keeps_its_values(company: Company, values: Any, entry: Any) -> None:
    await company.edit(
        "Environment", "integration", applications={"payments": {"hold": {"reason": "a test"}, **values}}
    )
    release = await company.build("payments", "1.1.0")
    first, *_ = await steps(company, "Promotion", await company.promote(release, "integration"))
    assert specs_in(first) == [{"applications": {"payments": entry}}]
