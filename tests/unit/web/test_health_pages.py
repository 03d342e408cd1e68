"""The pages show ready replicas and crashes, and warn whoever signs off."""

import re

import pytest

from tests.unit.web.bank import at
from tests.unit.web.conftest import BASE

CRASH = {"at": at(-0.01), "pod": "payments-app-5d8f-a", "container": "app", "exitCode": 137, "reason": "OOMKilled"}


def report(api, state, **health):
    environment = api.get("Environment", "payments", "uat")
    target = next(each for each in environment["status"]["targets"] if each["application"] == "payments")
    same = {name: target[name] for name in ("application", "namespace", "digest", "promotionUID")}
    environment["status"]["health"] = [{**same, "state": state, "since": at(-0.1), **health}]
    api.put(environment)


async def words(browser, path):
    answer = await browser.get(BASE + path)
    assert answer.status == 200
    return " ".join(re.sub(r"<[^>]+>", " ", await answer.text()).split())


async def test_crashes_are_on_the_board_the_pipeline_the_promotion_and_the_sign_off(api, opened):
    report(api, "Crashing", replicas=2, restarts=9, lastCrash=CRASH)
    release = api.get("Release", "payments", "payments-2.4.1")
    deployment_record = {"name": "uat", "digest": release["status"]["digest"], "deployedAt": at(-1)}
    release["status"]["environments"] = [
        {**deployment_record, "interruptions": [{"cause": "Crashing", "since": at(-0.1)}]}
    ]
    api.put(release)
    browser = await opened("carol")
    assert "Keeps crashing, 0/2 ready" in await words(browser, "/")
    for path in ("/pipelines/payments/payments", "/promotions/payments/payments-2.4.1-uat"):
        assert "9 restarts, container app last ended with exit code 137 (OOMKilled)" in await words(browser, path)
    signing = await words(browser, "/sign-off/payments/payments-2.4.1-uat")
    assert "Before you answer: this version keeps crashing in uat." in signing


@pytest.mark.parametrize(
    ("state", "shown", "warning"),
    [
        ("Healthy", "1/2 ready", ""),
        ("Degraded", "Not ready", "parts of this"),
        ("Unknown", "Health unknown", "it is not"),
    ],
)
async def test_other_states(api, opened, state, shown, warning):
    report(api, state, replicas=2, readyReplicas=1, message="why")
    browser = await opened("carol")
    assert shown in await words(browser, "/pipelines/payments/payments")
    signing = await words(browser, "/sign-off/payments/payments-2.4.1-uat")
    assert (f"Before you answer: {warning}" in signing) == bool(warning)


async def test_a_check_without_tests_is_not_shown_as_passed(api, opened):
    promotion = api.get("Promotion", "payments", "payments-2.4.1-uat")
    promotion["status"]["verification"] = [{"name": "smoke", "state": "Ignored", "noTests": True}]
    promotion["status"].setdefault("execution", {"holder": "operator", "fencing": 1, "startedAt": at(-1)})
    api.put(promotion)
    browser = await opened("carol")
    page = await words(browser, "/promotions/payments/payments-2.4.1-uat")
    assert ("smoke Verification No tests" in page, "Verification No tests in smoke" in page) == (True, True), page
    signing = await words(browser, "/sign-off/payments/payments-2.4.1-uat")
    assert ("the check smoke ran nothing" in signing, "smoke passed" in signing) == (True, False)
