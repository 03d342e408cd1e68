"""`diff -f`: what a pull request would do. tests/unit/cli/test_preview.py has the real Helm."""

import json
from typing import Any

import pytest

from lockflight.api.cluster import Cluster
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from tests.workflow.plans import test_cluster_values as regions
from tests.workflow.played_once import played_once
from tests.workflow.previews import manifest, preview
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld, image
from tests.workflow.test_standard import CONTROLLED, PATTERN, approve
from tests.workflow.world import EVIDENCE, INTEGRATION, ROOT, FakeWorld

PRODUCTION = {
    **CONTROLLED,
    "promotesFrom": ["integration"],
    "entry": {"branches": ["main"], "taggedOnly": True},
    "values": {"size": "small"},
}


@played_once
async def running(fake: FakeWorld, **production: Any) -> None:
    """1.0.0 runs in production, which has an approved pattern."""
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", {**PRODUCTION, **production})
    pattern = {
        "title": "Patch",
        "pattern": {**PATTERN, "mayChange": ["/replicaCount"]},
        "securityImpact": "none",
        "validUntil": "2099-12-31",
    }
    await fake.create("StandardChange", "patch", pattern)
    await fake.settle()
    await approve(fake)
    await deploy(fake, await fake.release("1.0.0"))


async def deploy(fake: FakeWorld, name: str) -> None:
    await fake.promote(name, "integration")
    await fake.settle()
    await fake.change(f"chg-{name}", name)
    promotion = await fake.promote(name, "production")
    await fake.settle()
    await fake.approve(f"chg-{name}")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded", await fake.status("Promotion", promotion)


def release(fake: FakeWorld, version: str = "1.0.1", **spec: Any) -> dict[str, Any]:
    usual = {
        "application": fake.stack,
        "version": version,
        "source": {"branch": "main", "tag": f"v{version}"},
        "chart": fake.chart(),
        "values": {"greeting": "1.0.0", "replicaCount": 2},
        "evidence": EVIDENCE,
    }
    return manifest(fake, "Release", f"{fake.stack}-{version}", usual | spec)


async def found(fake: FakeWorld, *documents: dict[str, Any], code: int = 0) -> Any:
    result = await preview(fake, *documents, options="-o json")
    assert result.exit_code == code, result.output
    return json.loads(result.stdout)


def messages(data: Any, key: str) -> str:
    return "\n".join(each["message"] for each in data[key])


@pytest.mark.parametrize(("version", "pattern"), [("1.0.1", "patch"), ("2.0.0", None)])
async def test_it_shows_the_fields_and_the_risk_that_the_approver_sees(
    fake: FakeWorld, version: str, pattern: str | None
) -> None:
    await running(fake)
    new = release(fake, version)

    data = await found(fake, new)

    first, plan = data["plans"]
    assert (first["environment"], first["risk"], first["changes"]) == ("integration", None, plan["changes"])
    assert (plan["standardChange"], data["refused"], data["warnings"]) == (pattern, [], [])
    assert bool(pattern) != ("version 1.0.0 → 2.0.0 (Major), allowed is Patch" in str(plan["misfits"]))
    await fake.create("Release", new["metadata"]["name"], new["spec"])
    await fake.change("next", new["metadata"]["name"], "HelmRollback")
    await fake.settle()
    (approved,) = (await fake.status("ChangeRequest", "next"))["plans"]
    assert plan["changes"] == approved["changes"] != []
    assert plan["risk"] == {"level": approved["risk"], "reasons": approved["riskReasons"]}


@pytest.mark.parametrize(
    ("slip", "says"),
    [
        ({"chart": {"oci": "oci://registry.example/ap", "version": "1.0.0"}}, "registry.example/ap 1.0.0 does not"),
        ({"chart": {"oci": "oci://registry.example/app", "version": "1.0.9"}}, "app 1.0.9 does not exist"),
        ({"environments": {"prodution": {"values": {"size": "large"}}}}, "prodution"),
        ({"source": {"branch": "feature/x", "tag": "v1.0.1"}}, "spec.source.branch is feature/x"),
        ({"source": {"branch": "main", "tag": "v1.0.0"}}, "spec.source.tag is v1.0.0 instead of v1.0.1"),
        ({"values": {"image": "registry.example/app:1.0.l"}}, "app:1.0.l does not exist"),
        ({"value": {}}, "did you mean values?"),
        ({"type": "Hotfix"}, "basedOn is required"),
        ({"type": "Hotfix", "basedOn": {"name": "payments-0.9.0"}}, "release payments-0.9.0 does not exist"),
        ({"version": "1.0.0", "source": {"branch": "main", "tag": "v1.0.0"}}, "has reached UAT with other content"),
    ],
)
async def test_a_slip_is_refused_before_it_costs_a_version(fake: FakeWorld, slip: dict[str, Any], says: str) -> None:
    await running(fake)
    new = release(fake)
    data = await found(fake, {**new, "spec": new["spec"] | slip}, code=1)
    assert says in messages(data, "refused")
    assert len(data["refused"]) == 1


async def test_an_image_that_would_skip_the_tests_is_refused(fake: FakeWorld) -> None:
    await running(fake)
    fake.images.down = True
    values = {"image": "registry.example/app:2"}
    for document in (release(fake, environments={"production": {"values": values}}), await edit(fake, values=values)):
        (refusal,) = (await found(fake, document, code=1))["refused"]
        assert refusal["environments"] == ["production"]
        assert "registry.example/app:2 of component app" in refusal["message"]
    assert not (await found(fake, release(fake, values=values)))["refused"]


async def test_a_config_release_may_only_change_values(fake: FakeWorld) -> None:
    await running(fake)
    fake.charts.publish("oci://registry.example/app", "1.0.1")
    config = {"type": "Config", "basedOn": {"name": "payments-1.0.0"}, "source": {"branch": "main", "tag": "v1.0.0"}}
    new = release(fake, "1.0.0+cfg.1", **config, chart={**fake.chart(), "version": "1.0.1", "digest": None})
    new["metadata"]["name"] = "payments-1.0.0-cfg.1"
    assert "a Config release may only change values" in messages(await found(fake, new, code=1), "refused")


async def test_a_build_that_goes_no_further_is_only_previewed_there(fake: FakeWorld) -> None:
    await running(fake)
    new = release(fake, source={"branch": "wip"})
    result = await preview(fake, new, options="--env integration")
    assert (result.exit_code, "in payments/integration" in result.stdout, "production" in result.stdout) == (
        0,
        True,
        False,
    )
    assert "has no environment prod: use one of" in (await preview(fake, new, options="--env prod")).stderr


async def test_misspelled_names_in_the_other_objects_are_found(fake: FakeWorld) -> None:
    await running(fake)
    spec = {"releaseRef": {"name": "payments-1.0.1"}, "environmentRef": {"name": "prodution"}}
    edited = await edit(fake, applications={"paymnts": {"values": {"replicaCount": 9}}})
    result = await preview(fake, manifest(fake, "Promotion", "next", spec), edited)
    assert (result.exit_code, "production has values for paymnts" in result.stdout) == (1, True)
    assert "Promotion payments/next: " in result.stdout


async def test_a_missing_chart_does_not_hide_the_other_refusals(fake: FakeWorld) -> None:
    await running(fake)
    new = release(fake, chart={**fake.chart(), "version": "1.0.9"}, source={"branch": "wip", "tag": "v1.0.1"})
    assert [each["environments"] for each in (await found(fake, new, code=1))["refused"]] == [[], ["production"]]


async def test_a_wrong_branch_does_not_hide_a_wrong_tag(fake: FakeWorld) -> None:
    await running(fake)
    branch, tag = (await found(fake, release(fake, source={"branch": "wip", "tag": "v1.0.0"}), code=1))["refused"]
    assert "spec.source.branch is wip" in branch["message"]
    assert "spec.source.tag is v1.0.0 instead of v1.0.1" in tag["message"]


async def test_two_releases_with_one_version_are_refused(fake: FakeWorld) -> None:
    await running(fake)
    first, second = release(fake), release(fake, values={"replicaCount": 3})
    second["metadata"]["name"] = "payments-copy"
    (refusal,) = (await found(fake, first, second, code=1))["refused"]
    assert refusal["subject"] == "Release payments/payments-copy"
    assert "payments-1.0.1 has version 1.0.1, too" in refusal["message"]
    assert (await preview(fake, first, second, options="--env integration")).exit_code == 0


async def test_a_lower_version_is_refused_where_a_higher_one_runs(fake: FakeWorld) -> None:
    await running(fake)
    refused = messages(await found(fake, release(fake, "0.9.0"), code=1), "refused")
    assert "version 0.9.0 is lower than 1.0.0, which runs in production" in refused


async def test_an_existing_release_may_only_be_held(fake: FakeWorld) -> None:
    await running(fake)
    spec = (await fake.raw("Release", "payments-1.0.0"))["spec"]
    held = manifest(fake, "Release", "payments-1.0.0", {**spec, "hold": {"reason": "triage"}})
    assert (await preview(fake, held)).stdout == "The files have no new Release, and change no Environment.\n"

    components = [{**spec["components"][0], "values": {"greeting": "other"}}]
    edited = manifest(fake, "Release", "payments-1.0.0", {**spec, "components": components})
    refused = messages(await found(fake, edited, code=1), "refused")
    assert refused == "components of a release cannot be changed: create another version"


async def edit(fake: FakeWorld, **spec: Any) -> dict[str, Any]:
    stored = (await fake.raw("Environment", "production"))["spec"]
    return manifest(fake, "Environment", "production", stored | spec)


async def test_an_edit_of_values_shows_what_promoting_again_changes(fake: FakeWorld) -> None:
    await running(fake)
    edited = await edit(fake, values={"size": "small", "replicaCount": 3})

    (plan,) = (await found(fake, edited))["plans"]

    assert (plan["release"], plan["newRelease"], plan["standardChange"]) == ("payments-1.0.0", False, "patch")
    await fake.edit("Environment", "production", values=edited["spec"]["values"])
    await fake.change("next", "payments-1.0.0", "HelmRollback")
    await fake.settle()
    assert plan["changes"] == (await fake.status("ChangeRequest", "next"))["plans"][0]["changes"] != []
    assert "earlier edits of values" in messages(await found(fake, release(fake)), "notChecked")


async def test_each_cluster_is_previewed_with_its_own_values(fake: FakeWorld) -> None:
    await regions.running(fake)
    edited = await edit(fake, clusters=regions.clusters(us=7))

    data = await found(fake, edited)

    ((change,),) = (each["changes"] for each in data["plans"])
    assert (change["object"], change["old"], change["new"]) == ("us: Deployment payments-app", "5", "7")
    assert "the values in Secret eu-db" in messages(data, "notChecked")
    await fake.edit("Environment", "production", clusters=edited["spec"]["clusters"])
    await fake.change("next", "payments-1.0.0", "HelmRollback")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "next"))["plans"][0]["changes"] == [change]


async def test_a_cluster_that_does_not_exist_is_refused(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    await regions.running(fake)
    target = (await fake.raw("Environment", "production"))["spec"]["target"]
    edited = await edit(fake, target={**target, "clusters": [*target["clusters"], "asai"]})
    (refusal,) = (await found(fake, edited, code=1))["refused"]
    assert f"names asai, but {ROOT} has no such Cluster (eu, us)" in refusal["message"]

    def without_clusters(app: Any, model: type, namespace: str) -> Any:
        if model is Cluster:
            raise ForbiddenError("clusters is forbidden")
        return list_all(app, model, namespace)

    monkeypatch.setattr("lockflight.operations.plans.preview.list_all", without_clusters)
    assert "no environment uses cluster asai yet" in messages(await found(fake, edited), "warnings")


async def test_an_edit_of_a_baseline_names_the_stack_for_which_it_was_previewed(fake: FakeWorld) -> None:
    await running(fake)
    baseline = manifest(fake, "Environment", "integration", {"tier": "Integration"})
    baseline["metadata"]["namespace"] = ROOT
    assert "baseline changes in other stacks than payments" in messages(await found(fake, baseline), "notChecked")


async def test_what_argo_cd_has_deployed_is_compared_in_the_same_way() -> None:
    argo = ToolWorld()
    await argo.environment("integration", {**INTEGRATION, "deployer": ARGO_CD})
    await argo.deploy("1.0.0")
    (plan,) = (await found(argo, release(argo, values={"greeting": "1.0.0", "image": image("1.0.1")})))["plans"]
    assert plan["summary"] == "version 1.0.0 → 1.0.1 (Patch); values /image; objects Deployment payments-app changed"


async def test_a_value_that_the_chart_ignores_gets_a_warning(fake: FakeWorld) -> None:
    await running(fake)
    data = await found(fake, await edit(fake, values={"size": "small", "replicaCont": 3}))
    assert (data["plans"], "/replicaCont" in messages(data, "warnings")) == ([], True)


async def test_an_edit_of_rules_plans_nothing_and_may_be_refused(fake: FakeWorld) -> None:
    await running(fake)
    data = await found(fake, await edit(fake, timeout="9m"))
    assert (data["objects"], data["plans"]) == (["Environment payments/production"], [])
    assert "tier cannot be changed" in messages(await found(fake, await edit(fake, tier="UAT"), code=1), "refused")
    assert "nowhere" in messages(await found(fake, await edit(fake, promotesFrom=["nowhere"]), code=1), "refused")


async def test_a_new_release_is_judged_by_the_rules_in_the_same_files(fake: FakeWorld) -> None:
    await running(fake)
    new = release(fake, source={"branch": "release/1.0", "tag": "v1.0.1"})
    assert not (await found(fake, new, await edit(fake, entry={"branches": ["release/*"]})))["refused"]


async def test_it_reads_no_secret_and_says_so(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    await running(fake)
    monkeypatch.setattr("tests.workflow.terminal._Api.config", lambda *read: pytest.fail(f"it has read {read}"))
    edited = await edit(fake, valuesFrom=[{"kind": "Secret", "name": "passwords"}])

    data = await found(fake, release(fake), edited)

    assert data["plans"][1]["changes"]
    assert "the values in Secret passwords" in messages(data, "notChecked")
    fake.helm.render_error = "a password is required"
    assert "--example-values" in messages(await found(fake, release(fake), edited, code=1), "failed")


async def test_a_config_map_in_the_files_counts_as_applied(fake: FakeWorld) -> None:
    await running(fake)
    edited = await edit(fake, valuesFrom=[{"kind": "ConfigMap", "name": "texts"}])
    assert "ConfigMap texts" in messages(await found(fake, edited, code=1), "refused")
    texts = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "texts"},
        "data": {"values.yaml": "replicaCount: 4"},
    }
    (plan,) = (await found(fake, edited, texts))["plans"]
    assert [each["new"] for each in plan["changes"]] == ["4"]


async def test_a_registry_that_only_the_reader_cannot_reach_refuses_nothing(fake: FakeWorld) -> None:
    await running(fake)
    fake.images.down = True
    data = await found(fake, release(fake, values={"image": "registry.example/app:1.0.1"}))
    assert "registry.example/app:1.0.1" in messages(data, "notChecked")

    fake.charts.down = True
    data = await found(fake, release(fake), code=5)
    assert (data["refused"], "connection refused" in messages(data, "failed")) == ([], True)


async def test_a_comment_has_values_only_on_request_and_keeps_text_as_text(fake: FakeWorld) -> None:
    await running(fake)
    text = "```\n/merge @all <img src=x>"
    new = release(fake, values={"envFrom": [{"prefix": f"private {text}"}]}, source={"branch": "@all ```` /merge"})

    plain, whole = [(await preview(fake, new, options=f"--markdown {more}")).stdout for more in ("", "--show-values")]

    assert ("private" in plain, "private" in whole) == (False, True)
    outside, fence = [], ""
    for line in whole.splitlines():
        if fence:
            fence = "" if line.strip().startswith(fence) else fence
        elif line.startswith("```"):
            fence = line.removesuffix("text")
        else:
            outside.append(line)
    assert "@all" in whole
    assert not fence
    assert not any(word in line for line in outside for word in ("@all", "/merge", "<img"))


@pytest.mark.parametrize("image", ["registry.example/private:2", "private words"])
@pytest.mark.parametrize("is_down", [False, True])
async def test_a_comment_names_an_image_only_on_request(fake: FakeWorld, image: str, is_down: bool) -> None:
    await running(fake)
    fake.images.down = is_down
    edited = await edit(fake, values={"image": image})

    plain, whole = [await preview(fake, edited, options=f"--markdown {more}") for more in ("", "--show-values")]

    assert (plain.exit_code, "of component app" in plain.stdout) == (1, True), whole.stdout
    assert ("private" in plain.stdout, "private" in whole.stdout) == (False, True), plain.stdout
