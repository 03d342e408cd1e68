"""Lockflight's own verifications: attempts and logs."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import Tier
from lockflight.api.promotion import Promotion
from lockflight.insight.promotions.headline import Headline, Tone
from lockflight.insight.promotions.progress import steps
from lockflight.insight.promotions.view import logs
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import Rendered
from lockflight.ports.kubernetes import JobResult
from lockflight.workflow.promotions.failure_log import LOG_LIMIT, log_tail
from tests.fakes.helm import rendering
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, SMOKE, FakeWorld

JOB = {"name": "regression", "job": {"template": {"spec": {"template": {"spec": {}}}}}}


async def verified(fake: FakeWorld, check: dict[str, object], **more: object) -> dict[str, object]:
    """The first row of a promotion into an environment with that check, after it."""
    await fake.environment("integration", {**INTEGRATION, "exit": {"verification": [check]}, **more})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    rows: list[dict[str, object]] = (await fake.status("Promotion", promotion))["verification"]
    return rows[0]


@pytest.mark.parametrize("passed", [True, False])
async def test_the_end_of_a_jobs_log_is_kept_with_its_result(fake: FakeWorld, passed: bool) -> None:
    log = "\n".join(f"case {number}" for number in range(10_000))
    fake.cluster.job_results["lockflight-regression"] = JobResult(succeeded=passed, message="", log=log)
    row = await verified(fake, JOB, onFailure="Hold")
    assert row["state"] == ("Passed" if passed else "Failed")
    kept = str(row["log"])
    assert kept.endswith("case 9999")
    assert (len(kept) <= LOG_LIMIT, kept.splitlines()[1].startswith("case ")) == (True, True)


async def test_a_verification_after_a_failed_one_is_canceled_and_never_running(fake: FakeWorld) -> None:
    fake.helm.fail_test("payments-app")
    checks = [*SMOKE["verification"], JOB]
    await fake.environment("integration", {**INTEGRATION, "exit": {"verification": checks}})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    rows = (await fake.status("Promotion", promotion))["verification"]
    assert [(row["state"], "startedAt" in row) for row in rows] == [("Failed", True), ("Canceled", False)]


@pytest.mark.parametrize(("tier", "is_refused"), [("UAT", False), ("UAT", True), ("Integration", False)])
async def test_a_guarded_namespace_keeps_the_log(fake: FakeWorld, tier: str, is_refused: bool) -> None:
    deps = fake.process.deps
    deps.options = replace(deps.options, guarded=frozenset({Tier.INTEGRATION}))
    if is_refused:
        fake.cluster.patch_object = AsyncMock(side_effect=RefusedError("over quota"))
    fake.cluster.job_results["lockflight-regression"] = JobResult(succeeded=False, message="", log="account 4711")
    row = await verified(fake, JOB, tier=tier, promotesFrom=[], onFailure="Hold")
    assert (row["state"], "4711" in str(row)) == ("Failed", False)
    promotion = Promotion.model_validate(await fake.raw("Promotion", "payments-1.0.0-integration"))
    shown = [lines[-1] for _, lines in logs(promotion)]
    command = "kubectl -n payments-integration get secret lockflight-failure-logs -o go-template="
    assert shown == ([] if is_refused else [command + """'{{index .data "payments.regression" | base64decode}}'"""])


async def test_the_audit_trail_has_the_digest_of_a_log(fake: FakeWorld) -> None:
    fake.cluster.job_results["lockflight-regression"] = JobResult(succeeded=True, message="", log="4 passed")
    await verified(fake, JOB)
    sealed = fake.records(AuditAction.VERIFIED)[-1].spec.facts["verification"][0]
    assert ("log" in sealed, sealed["logDigest"][:7]) == (False, "sha256:")


async def test_values_of_secrets_are_not_shown_in_a_log(fake: FakeWorld) -> None:
    fake.cluster.configs["Secret", fake.stack, "given", "values.yaml"] = b"password: correct-horse-battery"
    fake.cluster.job_results["lockflight-regression"] = JobResult(
        succeeded=True, message="", log="connecting with correct-horse-battery"
    )
    row = await verified(fake, JOB, valuesFrom=[{"kind": "Secret", "name": "given"}])
    assert "correct-horse" not in str(row["log"])
    assert str(row["log"]).startswith("connecting with ")


async def test_a_password_that_the_chart_generates_is_not_shown_in_a_log(fake: FakeWorld) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": {"key": "Z3o4MVFrcDB4TQ=="}}
    fake.helm._render = lambda job: Rendered((*rendering(job).objects, secret))
    fake.helm.test_log = "connecting with gz81Qkp0xM"
    row = await verified(fake, SMOKE["verification"][0])
    assert row["log"] == "= payments-app\nconnecting with …"


async def test_the_logs_of_helm_tests_name_their_release(fake: FakeWorld) -> None:
    fake.helm.test_log = "== smoke\nfine"
    row = await verified(fake, SMOKE["verification"][0])
    assert row["log"] == "= payments-app\n== smoke\nfine"


@pytest.mark.parametrize(
    "log",
    ["", "short", "x" * LOG_LIMIT, "x" * (LOG_LIMIT + 1), "x\n" * LOG_LIMIT, "a" * 10 + "\n" + "b" * LOG_LIMIT * 2],
)
def test_the_end_of_a_long_log_is_kept(log: str) -> None:
    kept = log_tail(log)
    assert len(kept) <= LOG_LIMIT
    assert log.endswith(kept.removeprefix("…\n"))


def flaky(fake: FakeWorld, *outcomes: bool) -> None:
    """Let the n-th Job of the check end like this. Longer names are checked first, because shorter ones are their
    prefixes.
    """
    for number, succeeded in reversed(list(enumerate(outcomes, 1))):
        result = JobResult(succeeded=succeeded, message="" if succeeded else "timed out", log=f"run {number}")
        fake.cluster.numbered[number] = result


async def test_a_flaky_verification_is_repeated_and_reported(fake: FakeWorld) -> None:
    flaky(fake, False, False, True)
    row = await verified(fake, {**JOB, "job": {**JOB["job"], "attempts": 3}})  # type: ignore[dict-item]
    assert (row["state"], row["attempt"], row["log"]) == ("Passed", 3, "run 3")
    assert row["message"] == (
        "attempt 1 of 3 failed: timed out; attempt 2 of 3 failed: timed out; attempt 3 of 3: passed"
    )
    assert len(fake.cluster.jobs) == 3


async def test_a_verification_fails_with_its_last_attempt(fake: FakeWorld) -> None:
    flaky(fake, False, False, True)
    row = await verified(fake, {**JOB, "job": {**JOB["job"], "attempts": 2}}, onFailure="Hold")  # type: ignore[dict-item]
    assert (row["state"], row["attempt"]) == ("Failed", 2)


async def test_a_verification_runs_once_by_default(fake: FakeWorld) -> None:
    flaky(fake, False, True)
    row = await verified(fake, JOB, onFailure="Hold")
    assert (row["state"], row["message"], len(fake.cluster.jobs)) == ("Failed", "timed out", 1)


async def test_a_check_that_may_fail_lets_the_release_pass_and_stays_on_record(fake: FakeWorld) -> None:
    fake.helm.fail_test("payments-app", "pod failed")
    checks = [{"name": "new", "helmTest": {"ignoreFailure": True}}, JOB]
    await fake.environment("integration", {**INTEGRATION, "exit": {"verification": checks}})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    rows = (await fake.status("Promotion", promotion))["verification"]
    assert [(row["name"], row["state"]) for row in rows] == [("new", "Ignored"), ("regression", "Passed")]
    (record,) = fake.records(AuditAction.VERIFIED)
    assert [row["state"] for row in record.spec.facts["verification"]] == ["Ignored", "Passed"]


async def test_a_chart_without_tests_moves_on_but_nothing_says_that_it_passed(fake: FakeWorld) -> None:
    fake.helm.without_tests.add("payments-app")
    row = await verified(fake, {"name": "smoke", "helmTest": {"attempts": 2}})
    assert (row["state"], row["noTests"], row["attempt"]) == ("Ignored", True, 1)
    await fake.restart()
    await fake.settle()
    name = "payments-1.0.0-integration"
    assert (await fake.status("Promotion", name))["phase"] == "Succeeded"
    (proof,) = (await fake.status("Release", "payments-1.0.0"))["environments"]
    (target,) = (await fake.status("Environment", "integration"))["targets"]
    assert (proof["noTests"], target["noTests"], "signedOffAt" in proof) == (["smoke"], ["smoke"], True)
    sealed, ended = (fake.records(action)[-1].spec.facts for action in (AuditAction.VERIFIED, AuditAction.FINISHED))
    for (check,) in (sealed["verification"], ended["course"]["verification"]):
        assert (check["state"], check["noTests"]) == ("Ignored", True)
    assert ended["message"].endswith("and had no tests in smoke")
    for line, words in (
        (f"why {name}", "verification smoke No tests"),
        ("report release payments-1.0.0", "smoke | No tests"),
        ("report release payments-1.0.0", "| no tests in smoke |"),
        ("report environment integration", "| no tests in smoke |"),
    ):
        result = await run_as(fake, "jo", line.split(), fake.stack)
        assert words in " ".join(result.output.split()), result.output
    promotion = next(each for each in fake.cluster.everything() if isinstance(each, Promotion))
    shown = {step.name: step.state.text for step in steps(promotion, Headline("Passed", Tone.GOOD)) if step.state}
    assert shown["Verification"] == "No tests in smoke"


async def test_helm_tests_that_pass_name_the_components_without_any(fake: FakeWorld) -> None:
    fake.helm.without_tests.add("payments-worker")
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    components = [{"name": name, "chart": fake.chart()} for name in ("app", "worker")]
    promotion = await fake.promote(await fake.release("1.0.0", components=components), "integration")
    await fake.settle()
    (row,) = (await fake.status("Promotion", promotion))["verification"]
    assert (row["state"], "noTests" in row) == ("Passed", False)
    assert row["message"] == "passed, but there are no tests in payments-worker"


async def test_a_job_that_starts_no_pod_has_not_passed(fake: FakeWorld) -> None:
    row = await verified(
        fake, {"name": "regression", "job": {"template": {"spec": {"completions": 0, "template": {}}}}}
    )
    assert (row["state"], row["noTests"]) == ("Ignored", True)


async def test_verifications_whose_long_names_begin_alike_each_run_their_own_job(fake: FakeWorld) -> None:
    systems = ("banking", "ledger")
    checks = [
        {"name": f"integration-tests-against-core-{each}", "job": {"template": {"spec": {"template": {"spec": pod}}}}}
        for each in systems
        for pod in [{"hostname": each}]
    ]
    await fake.environment("integration", {**INTEGRATION, "exit": {"verification": checks}})
    promotion = await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert tuple(job["template"]["spec"]["hostname"] for job in fake.cluster.jobs.values()) == systems


@pytest.mark.parametrize(
    "printed",
    [
        pytest.param("correct%26horse%2Fbattery", id="in a URL"),
        pytest.param("Y29ycmVjdCZob3JzZS9iYXR0ZXJ5", id="in Base64"),
        pytest.param(r"correct\u0026horse/battery", id="in the JSON of Go"),
    ],
)
async def test_encoded_values_of_secrets_are_not_shown_in_a_log(fake: FakeWorld, printed: str) -> None:
    fake.cluster.configs["Secret", fake.stack, "given", "values.yaml"] = b"ledger: correct&horse/battery"
    fake.cluster.job_results["lockflight-regression"] = JobResult(succeeded=True, message="", log=f"sent {printed}.")
    row = await verified(fake, JOB, valuesFrom=[{"kind": "Secret", "name": "given"}])
    assert row["log"] == "sent …."
