"""The changed fields that approvers see."""

import base64
from typing import Any

from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import PRODUCTION, FakeWorld


async def running(fake: FakeWorld, **values: Any) -> str:
    """Deploy a first release to production. Returns its promotion."""
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0", values={"app": {"replicaCount": 2, **values}})
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    return promotion


async def plan(fake: FakeWorld, change: str) -> dict[str, Any]:
    found: dict[str, Any] = (await fake.status("ChangeRequest", change))["plans"][0]
    return found


async def test_the_status_of_a_change_lists_fields_with_old_and_new_values(fake: FakeWorld) -> None:
    promotion = await running(fake)
    await fake.delete("Promotion", promotion)
    release = await fake.release("1.1.0", values={"app": {"replicaCount": 3}})
    await fake.change("chg-2", release, "HelmRollback")
    await fake.settle()

    found = await plan(fake, "chg-2")
    assert found["changes"] == [
        {"object": "Deployment payments-app", "how": "Changed", "field": "spec.replicas", "old": "2", "new": "3"}
    ]
    assert found["moreChanges"] == 0


async def test_a_first_deployment_lists_what_is_added(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    assert (await plan(fake, "chg-1"))["changes"] == [{"object": "Deployment payments-app", "how": "Added"}]


async def test_an_upgrade_lists_what_the_chart_only_adds_then(fake: FakeWorld) -> None:
    """With ``.Release.IsUpgrade``."""
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "migration"}}
    fake.helm._render = lambda job: Rendered((*rendering(job).objects, *([account] if job.revision > 1 else [])))
    await running(fake)
    assert [row["object"] for row in (await plan(fake, "chg-1"))["changes"]] == ["Deployment payments-app"]
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    found = await plan(fake, "chg-2")
    assert {"object": "ServiceAccount migration", "how": "Added"} in found["changes"]
    assert "ServiceAccount migration added" in found["summary"]


def encoding(job: HelmJob) -> Rendered:
    """A chart that writes the greeting into a ConfigMap in Base64."""
    text = base64.b64encode(str(job.values["greeting"]).encode()).decode()
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"a": text}}
    return Rendered((*rendering(job).objects, config))


async def test_former_secret_values_are_masked(fake: FakeWorld) -> None:
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"envFrom: [{prefix: hunter2-}]"
    source = {"kind": "Secret", "name": "db", "key": "values.yaml"}
    await fake.environment("production", {**PRODUCTION, "valuesFrom": [source]})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"

    await fake.delete("Promotion", promotion)
    await fake.edit("Environment", "production", valuesFrom=[])
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    found = await plan(fake, "chg-2")
    assert [row["field"] for row in found["changes"]] == ["spec.template.spec.containers[app].envFrom[0].prefix"]
    assert "hunter2" not in str(await fake.status("ChangeRequest", "chg-2"))


async def test_encoded_secret_values_are_masked(fake: FakeWorld) -> None:
    """The running release was rendered from the secret by a chart that is no longer planned."""
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"token: x"
    await fake.environment("production", {**PRODUCTION, "valuesFrom": [{"kind": "Secret", "name": "db"}]})
    release = await fake.release("1.0.0", values={"app": {"greeting": "hunter2-TOP"}})
    fake.helm._render = encoding
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"

    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"greeting: hunter3-TOP"
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    row = next(row for row in (await plan(fake, "chg-2"))["changes"] if row["object"] == "ConfigMap app")
    assert row["old"] == "(secret)"
    shown = str(await fake.status("ChangeRequest", "chg-2"))
    assert base64.b64encode(b"hunter3-TOP").decode() not in shown


async def test_fields_are_compared_once_for_each_plan(fake: FakeWorld) -> None:
    await running(fake)
    await fake.change("chg-2", await fake.release("1.1.0", values={"app": {"replicaCount": 3}}), "HelmRollback")
    await fake.settle()
    before = len(fake.helm.looked_up)
    await fake.edit("ChangeRequest", "chg-2", title="another title")
    await fake.restart()
    assert len(fake.helm.looked_up) <= before + 1
    assert len((await plan(fake, "chg-2"))["changes"]) == 1


async def test_approved_fields_stay_visible_after_the_deployment(fake: FakeWorld) -> None:
    await running(fake)
    assert (await plan(fake, "chg-1"))["changes"] == [{"object": "Deployment payments-app", "how": "Added"}]


async def test_a_former_secret_number_is_masked(fake: FakeWorld) -> None:
    def with_merchant(job: HelmJob) -> Rendered:
        data = {"terminal": str(job.values["terminal"])}
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": data}
        return Rendered((*rendering(job).objects, config))

    fake.helm._render = with_merchant
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"terminal: 48151623"
    await fake.environment("production", {**PRODUCTION, "valuesFrom": [{"kind": "Secret", "name": "db"}]})
    await fake.change("chg-1", await fake.release("1.0.0"))
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"

    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = b"terminal: 27182818"
    await fake.change("chg-2", await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    row = next(row for row in (await plan(fake, "chg-2"))["changes"] if row["object"] == "ConfigMap app")
    assert "48151623" not in row["old"]
