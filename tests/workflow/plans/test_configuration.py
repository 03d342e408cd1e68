"""The condition ConfigurationPending."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.ports.errors import ConflictError
from lockflight.ports.helm import HelmJob, Rendered
from tests.comparing import compare_targets
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, FakeWorld

FIRST = "payments-1.0.0-integration"
FROM_SECRET = {"valuesFrom": [{"kind": "Secret", "name": "keys"}]}


async def pending(world: FakeWorld, environment: str = "integration") -> tuple[str, str]:
    rows = (await world.status("Environment", environment))["conditions"]
    found: dict[str, Any] = next(row for row in rows if row["type"] == "ConfigurationPending")
    return found["status"], found["message"]


async def running(world: FakeWorld, **spec: Any) -> None:
    await world.environment("integration", {**INTEGRATION, **spec})
    await world.promote(await world.release("1.0.0"), "integration")
    await world.settle()
    assert await pending(world) == ("False", "")


async def test_every_value_and_object_that_would_change_is_named(fake: FakeWorld) -> None:
    await running(fake, values={"greeting": "hello", "replicaCount": 1})
    calls = list(fake.helm.calls)
    await fake.edit("Environment", "integration", values={"replicaCount": 3, "color": "red"})
    await fake.settle()
    status, message = await pending(fake)
    assert status == "True"
    assert "values /color, /greeting, /replicaCount" in message
    assert "objects Deployment payments-app changed" in message
    assert "takes effect with the next promotion" in message
    assert "red" not in message
    assert fake.helm.calls == calls


async def test_changed_rules_are_no_pending_configuration(fake: FakeWorld) -> None:
    await running(fake)
    await fake.edit("Environment", "integration", entry={"branches": ["main"], "evidence": ["unit-tests"]})
    await fake.settle()
    assert await pending(fake) == ("False", "")


async def test_values_of_the_baseline_count_as_well(fake: FakeWorld) -> None:
    await running(fake)
    base = {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Environment",
        "metadata": {"name": "base", "namespace": ROOT},
        "spec": {"tier": "Integration", "values": {"replicaCount": 2}},
    }
    await fake.write(base)
    await fake.settle()
    assert "/replicaCount" in (await pending(fake))[1]


async def test_a_changed_secret_is_noticed_beside_the_work_queue_and_not_shown(fake: FakeWorld) -> None:
    secret = ("Secret", fake.stack, "keys", "values.yaml")
    config = ("ConfigMap", fake.stack, "shared", "values.yaml")
    fake.cluster.configs[secret] = b"token: hunter2"
    fake.cluster.configs[config] = b"greeting: hello"
    await running(fake, valuesFrom=[{"kind": "Secret", "name": "keys"}, {"kind": "ConfigMap", "name": "shared"}])
    fake.cluster.configs[secret] = b"token: hunter3"
    fake.cluster.configs[config] = b"greeting: bye"
    fake.clock.advance(timedelta(minutes=6))
    await compare_targets(fake.process.deps)
    status, message = await pending(fake)
    assert (status, "/greeting" in message, "hunter" in message) == ("True", True, False)


def store(fake: FakeWorld, text: str, kind: str = "Secret") -> None:
    fake.cluster.configs[kind, fake.stack, "keys", "values.yaml"] = text.encode()


def with_login(job: HelmJob) -> Rendered:
    login = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}}
    return Rendered((*rendering(job).objects, {**login, "stringData": {"token": job.values["token"]}}))


def deployed_token(fake: FakeWorld, environment: str) -> object:
    return (fake.helm.history(fake.target(environment), "payments-app")[-1].values or {})["token"]


async def ask(fake: FakeWorld, promotion: str, request: str) -> dict[str, Any]:
    """What ``lockflight promote`` does. Returns the answer."""
    raw = await fake.raw("Promotion", promotion)
    raw["metadata"]["annotations"][CHECK_CONFIGURATION_ANNOTATION] = request
    await fake.write(raw)
    await fake.settle()
    answer: dict[str, Any] = (await fake.status("Environment", "integration"))["configuration"][0]
    assert answer["request"] == request
    return answer


@pytest.mark.parametrize("kind", ["Secret", "ConfigMap"])
async def test_a_rotation_is_pending_within_a_minute_and_until_it_is_deployed(fake: FakeWorld, kind: str) -> None:
    fake.helm._render = with_login
    store(fake, "token: hunter2", kind)
    await running(fake, valuesFrom=[{"kind": kind, "name": "keys"}])
    store(fake, "token: hunter3", kind)
    await fake.advance(seconds=45)
    status, message = await pending(fake)
    assert (status, "Secret login: token changed" in message, "hunter" in message) == ("True", True, False)

    await fake.promote("payments-1.0.0", "integration", name="again")
    await fake.settle()
    assert (deployed_token(fake, "integration"), await pending(fake)) == ("hunter3", ("False", ""))


async def test_a_restart_reports_only_what_has_changed_meanwhile(fake: FakeWorld) -> None:
    """No key for digests of secret values is configured, so each process has another one."""
    store(fake, "token: hunter2\nratio: 1.0\nunused: null\nlist: []")
    await running(fake, **FROM_SECRET)
    await fake.restart()
    assert await pending(fake) == ("False", "")
    store(fake, "token: hunter3\nratio: 1.0\nunused: null\nlist: []")
    await fake.restart()
    assert (await pending(fake))[1].startswith("payments: values from a Secret: takes effect")


async def test_restoring_the_old_value_ends_it(fake: FakeWorld) -> None:
    store(fake, "token: hunter2")
    await running(fake, **FROM_SECRET)
    for text, expected in (("token: hunter3", "True"), ("# the same\ntoken: 'hunter2'", "False")):
        store(fake, text)
        await fake.advance(seconds=45)
        assert (await pending(fake))[0] == expected


async def test_values_that_cannot_be_used_are_pending(fake: FakeWorld) -> None:
    store(fake, "token: hunter2")
    await running(fake, **FROM_SECRET)
    fake.cluster.configs.clear()
    await fake.advance(seconds=45)
    status, message = await pending(fake)
    assert (status, "Secret keys key values.yaml does not exist" in message) == ("True", True)


async def test_a_chart_that_fails_with_the_new_values_does_not_hide_them(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.render_error = "color is not allowed"
    await fake.edit("Environment", "integration", values={"color": "red"})
    await fake.settle()
    assert (await pending(fake))[1].startswith("payments: values /color: takes effect")


async def test_the_result_survives_a_conflict_when_it_is_written(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    await running(fake)
    patch_status, conflicts = fake.cluster.patch_status, [ConflictError("modified")]

    async def conflicting(*arguments: Any, **options: Any) -> Any:
        if conflicts:
            raise conflicts.pop()
        return await patch_status(*arguments, **options)

    monkeypatch.setattr(fake.cluster, "patch_status", conflicting)
    await fake.edit("Environment", "integration", values={"color": "red"})
    await fake.advance(seconds=45)
    assert (conflicts, (await pending(fake))[0]) == ([], "True")


async def test_a_rollback_to_old_values_leaves_the_new_ones_pending(fake: FakeWorld) -> None:
    await running(fake, values={"color": "blue"})
    await fake.edit("Environment", "integration", values={"color": "red"})
    await fake.advance(minutes=1)
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.advance(minutes=1)
    assert await pending(fake) == ("False", "")
    await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    assert await fake.phase("back") == "Succeeded"
    assert "values /color" in (await pending(fake))[1]


async def test_a_request_is_answered_at_once_with_what_the_secret_has_now(fake: FakeWorld) -> None:
    store(fake, "token: hunter2")
    await running(fake, **FROM_SECRET)
    assert (await ask(fake, FIRST, "one"))["state"] == "Current"
    store(fake, "token: hunter3")
    assert (await ask(fake, FIRST, "two"))["state"] == "Pending"


async def test_a_request_finds_out_that_somebody_has_replaced_the_release(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.upgrade_by_hand(fake.target("integration"), "payments-app", replicaCount=9)
    answer = await ask(fake, FIRST, "one")
    assert (answer["state"], f"is not what {FIRST} deployed" in answer["message"]) == ("Unknown", True)


async def test_in_production_a_rotated_secret_is_deployed_under_a_new_change(fake: FakeWorld) -> None:
    fake.helm._render = with_login
    store(fake, "token: hunter2")
    await fake.environment("production", {**PRODUCTION, **FROM_SECRET})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    store(fake, "token: hunter3")
    await fake.advance(seconds=45)
    assert (await pending(fake, "production"))[0] == "True"

    await fake.change("chg-2", release, "HelmRollback")
    await fake.promote(release, "production", name="again")
    await fake.settle()
    assert (await fake.gate("again", "ChangeControl"), deployed_token(fake, "production")) == (
        "ApprovalsMissing",
        "hunter2",
    )
    (shown,) = (await fake.status("ChangeRequest", "chg-2"))["plans"][0]["changes"]
    assert (shown["object"], shown["field"], shown["new"]) == ("Secret login", "stringData.token", "(secret)")
    await fake.approve("chg-2")
    await fake.settle()
    assert (await fake.phase("again"), deployed_token(fake, "production")) == ("Succeeded", "hunter3")
    assert await pending(fake, "production") == ("False", "")


async def test_an_environment_with_a_large_integer_in_its_values_is_recorded_and_deployed(fake: FakeWorld) -> None:
    """Audit records are canonical JSON, which has no such integers."""
    await fake.environment("integration", {**INTEGRATION, "values": {"limit": 2**63 - 1}})
    promotion = await fake.promote(await fake.release("1.0.0", values={"app": {"id": 2**60}}), "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert fake.records(AuditAction.RULES_CHANGED)
