"""A standard pattern covers fields, and a random field hides only itself: from the pattern, and from the risk."""

import base64
import hashlib
import itertools
from collections.abc import Callable
from typing import Any

import pytest

from lockflight.insight.upgrade.findings import InstalledVersion, findings
from lockflight.ports.helm import HelmJob, Rendered, RenderError
from tests.workflow.test_standard import CONTROLLED, OTHER_IMAGE, approve
from tests.workflow.world import IMAGE, ROOT, FakeWorld

LOCATION = "oci://registry.example/app"
PATCH, CAPACITY = ["/image"], ["/replicaCount"]
Edit = Callable[["Chart"], object]


class Chart:
    """One rendering of a chart with version labels, checksums, a generated password, a migration, and a test."""

    def __init__(self, version: str, values: Any, word: str) -> None:
        self.word = word
        checksum = hashlib.sha256(version.encode()).hexdigest()
        labels = {"helm.sh/chart": f"app-{version}", "chart": f"app-{version}", "app.kubernetes.io/version": version}
        self.app = {"name": "app", "image": values.get("image", IMAGE), "args": ["--mode=safest", f"--seed={word}"]}
        self.migration = {"name": "migrate", "image": IMAGE, "args": ["up"]}
        self.annotations = {"checksum/config": checksum, "config-hash": checksum, "restart": word}
        self.data = {"password": values.get("password", word), "run.sh": f"login {values.get('password', word)}"}

        def named(kind: str, name: str, hook: str = "", **rest: Any) -> dict[str, Any]:
            api = {"Deployment": "apps/v1", "Job": "batch/v1"}.get(kind, "v1")
            meta = {"name": name, "labels": labels, "annotations": {"helm.sh/hook": hook} if hook else {}}
            return {"apiVersion": api, "kind": kind, "metadata": meta, **rest}

        pods = {"metadata": {"labels": labels, "annotations": self.annotations}, "spec": {"containers": [self.app]}}
        if "metrics" in values:
            pods["spec"]["containers"].append({"name": "metrics", **values["metrics"]})
        job = {"template": {"spec": {"containers": [self.migration]}}}
        self.objects = [
            named("Deployment", "app", spec={"replicas": values.get("replicaCount", 1), "template": pods}),
            named("Secret", "app", data=self.data),
            named("Job", f"migrate-{word}", "pre-upgrade", spec=job),
            named("Pod", f"test-{word}", "test", spec={"containers": [{"name": "test", "image": IMAGE}]}),
            named("Service", "app", spec={"type": "LoadBalancer" if values.get("open") else "ClusterIP"}),
        ]


class Shop:
    """Production with version 1.0.0 of that chart. ``edit`` is what its version 1.0.1 changes."""

    def __init__(self, fake: FakeWorld, edit: Edit = lambda _: None) -> None:
        self.fake, self._edit = fake, edit
        self._numbers, self._deployed = itertools.count(), dict[int, Rendered]()
        self.rendered: list[str] = []
        fake.helm._render = self._render
        fake.helm.chart_versions[fake.charts.publish(LOCATION, "1.0.1")] = "1.0.1"

    def _render(self, job: HelmJob) -> Rendered:
        version = self.fake.helm.chart_versions.get(job.chart.digest, "1.0.0")
        if version == "1.0.0" and job.values.get("replicaCount") == 0:
            raise RenderError("replicaCount must be positive")
        chart = Chart(version, job.values, hashlib.sha256(str(next(self._numbers)).encode()).hexdigest()[:12])
        if version == "1.0.1":
            self._edit(chart)
        if "password" not in job.values and (job.labels or job.installed):
            # Like lookup, it keeps the password that is installed.
            chart.data |= {key: value.replace(chart.word, "kept") for key, value in chart.data.items()}
        chart.data |= {key: base64.b64encode(value.encode()).decode() for key, value in chart.data.items()}
        if job.labels:
            # What Helm has stored stays the same.
            return self._deployed.setdefault(job.revision, Rendered(tuple(chart.objects)))
        self.rendered.append(version)
        return Rendered(tuple(chart.objects))

    async def open(self, may_change: list[str], **values: Any) -> Shop:
        fake = self.fake
        await fake.environment("production", CONTROLLED)
        pattern = {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]}
        spec = {"title": "Patch", "securityImpact": "none", "validUntil": "2099-12-31"}
        await fake.create("StandardChange", "patch", {**spec, "pattern": {**pattern, "mayChange": may_change}})
        await fake.change("chg-1", await self.release("1.0.0", "1.0.0", **values))
        await fake.promote("payments-1.0.0", "production")
        await fake.settle()
        await fake.approve("chg-1")
        await approve(fake)
        assert await fake.running("production") == {"app": "1.0.0"}
        self.rendered.clear()
        return self

    async def release(self, version: str, chart: str, **values: Any) -> str:
        part = {"name": "app", "chart": {"oci": LOCATION, "version": chart}, "values": values}
        return await self.fake.release(version, components=[part])

    async def standard(self, chart: str = "1.0.1", **values: Any) -> dict[str, Any]:
        """What gate StandardPattern says to release 1.0.1."""
        fake, release = self.fake, await self.release("1.0.1", chart, **values)
        await fake.change("std", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
        promotion = await fake.promote(release, "production")
        await fake.settle()
        gate = next(g for g in (await fake.status("Promotion", promotion))["gates"] if g["name"] == "StandardPattern")
        approved = next(c for c in (await fake.status("ChangeRequest", "std"))["conditions"] if c["type"] == "Approved")
        fits = gate["outcome"] == "Passed"
        assert await fake.running("production") == {"app": "1.0.1" if fits else "1.0.0"}
        assert fits or gate["message"] in approved["message"]
        return dict(gate)

    async def normal(self, chart: str, **values: Any) -> dict[str, Any]:
        """The plan of a normal change for release 1.0.1."""
        await self.fake.change("chg-2", await self.release("1.0.1", chart, **values), "HelmRollback")
        await self.fake.promote("payments-1.0.1", "production")
        await self.fake.settle()
        return dict((await self.fake.status("ChangeRequest", "chg-2"))["plans"][0])


def new_default_image(chart: Chart) -> None:
    chart.app["image"] = OTHER_IMAGE


@pytest.mark.parametrize("chart", ["1.0.0", "1.0.1"])
@pytest.mark.parametrize(("allowed", "values"), [(PATCH, {"image": OTHER_IMAGE}), (CAPACITY, {"replicaCount": 3})])
async def test_what_its_values_do_fits_despite_labels_checksums_and_random_fields(
    fake: FakeWorld, chart: str, allowed: list[str], values: Any
) -> None:
    assert (await (await Shop(fake).open(allowed)).standard(chart, **values))["outcome"] == "Passed"


BEYOND: dict[str, tuple[Edit, str]] = {
    "an argument": (lambda c: c.app["args"].append("--skip-checks"), "containers[app].args[2]"),
    "a variable": (lambda c: c.app.update(env=[{"name": "TLS", "value": "off"}]), "containers[app].env[TLS].value"),
    "a random argument": (lambda c: c.app["args"].append(c.word), "containers[app].args[2]"),
    "a fixed field becomes random": (lambda c: c.app["args"].__setitem__(0, f"--mode={c.word[:6]}"), "args[0]"),
    "a random field becomes fixed": (lambda c: c.app["args"].__setitem__(1, "--seed=000000000000"), "args[1]"),
    "more in a random field": (lambda c: c.app["args"].__setitem__(1, f"--seed={c.word},unsafe"), "args[1]"),
    "less in a random field": (lambda c: c.app["args"].__setitem__(1, f"{c.word}1234567"[:12]), "args[1]"),
    "a script with the password": (lambda c: c.data.update({"run.sh": f"leak {c.word}"}), "Secret app data[run.sh]"),
    "a hook": (lambda c: c.migration.update(args=["drop"]), "containers[migrate].args[0]"),
    "a repository": (lambda c: c.app.update(image=IMAGE.replace("/app", "/other")), "image (another repository)"),
    "a workload": (lambda c: c.objects.append({**c.objects[0], "metadata": {"name": "b"}}), "Deployment b added"),
}


@pytest.mark.parametrize(("edit", "field"), BEYOND.values(), ids=BEYOND)
async def test_what_else_a_new_chart_changes_is_named(fake: FakeWorld, edit: Edit, field: str) -> None:
    gate = await (await Shop(fake, edit).open(PATCH)).standard(image=OTHER_IMAGE)
    assert gate["reason"] == "PatternExceeded"
    assert field in gate["message"].partition("what changes although no value does it: ")[2]


@pytest.mark.parametrize(
    ("pointer", "fits"),
    [
        ("/image", True),
        ("/image/tag", True),
        ("/app/imageTag", True),
        ("/metrics/image", False),
        ("/image/pullPolicy", False),
        ("/replicaCount", False),
    ],
)
async def test_a_new_default_image_fits_if_the_pattern_allows_it(fake: FakeWorld, pointer: str, fits: bool) -> None:
    gate = await (await Shop(fake, new_default_image).open([pointer])).standard()
    assert gate["outcome"] == "Passed" if fits else "containers[app].image (a new version" in gate["message"]


@pytest.mark.parametrize(("allowed", "fits"), [(PATCH, True), (CAPACITY, False)])
async def test_so_does_a_tag_that_has_moved(fake: FakeWorld, allowed: list[str], fits: bool) -> None:
    tag = "registry.example/app:stable"
    fake.images.push(tag, "before")
    shop = await Shop(fake).open(allowed, image=tag)
    fake.images.push(tag, "after")
    gate = await shop.standard("1.0.0", image=tag)
    assert gate["outcome"] == "Passed" if fits else "image (tag stable has another digest)" in gate["message"]


async def test_a_value_that_only_sounds_like_an_image_lets_no_moved_tag_in(fake: FakeWorld) -> None:
    tag = "registry.example/app:stable"
    fake.images.push(tag, "before")
    shop = await Shop(fake).open(["/commitSha"], image=tag, commitSha="a")
    fake.images.push(tag, "after")
    assert "tag stable has another digest" in (await shop.standard("1.0.0", image=tag, commitSha="b"))["message"]


@pytest.mark.parametrize("has_moved", [True, False])
async def test_a_new_sidecar_lets_no_moved_tag_of_the_application_in(fake: FakeWorld, has_moved: bool) -> None:
    tag = "registry.example/app:stable"
    fake.images.push(tag, "before")
    sidecar = IMAGE.replace("/app", "/exporter")
    shop = await Shop(fake).open(["/metrics/image"], image=tag, metrics={"image": sidecar})
    fake.images.push(tag, "after" if has_moved else "before")
    gate = await shop.standard("1.0.0", image=tag, metrics={"image": OTHER_IMAGE.replace("/app", "/exporter")})
    assert "[app].image (tag stable has another" in gate["message"] if has_moved else gate["outcome"] == "Passed"


async def test_it_waits_while_the_running_chart_cannot_be_fetched(fake: FakeWorld) -> None:
    shop = await Shop(fake).open(PATCH)
    del fake.charts._digests[LOCATION, "1.0.0"]
    fake.charts.forget_pulled()
    gate = await shop.standard(image=OTHER_IMAGE)
    assert (gate["reason"], "1.0.0 does not exist" in gate["message"]) == ("RunningChartUnavailable", True)
    (step,) = (await fake.status("Promotion", "payments-1.0.1-production"))["nextSteps"]
    assert "change edit std --normal" in step["command"]

    fake.charts.publish(LOCATION, "1.0.0")
    await fake.advance(minutes=2)
    assert await fake.running("production") == {"app": "1.0.1"}


async def test_values_that_the_running_chart_refuses_need_a_normal_change(fake: FakeWorld) -> None:
    gate = await (await Shop(fake).open(CAPACITY)).standard(replicaCount=0)
    assert "does not render the new values: replicaCount must be positive" in gate["message"]


async def test_only_a_standard_change_renders_the_running_chart(fake: FakeWorld) -> None:
    shop = await Shop(fake).open(PATCH)
    await shop.normal("1.0.1", image=OTHER_IMAGE)
    assert set(shop.rendered) == {"1.0.1"}


async def test_the_risk_is_the_same_with_a_given_and_a_generated_password() -> None:
    async def risk(**values: Any) -> list[str]:
        shop = await Shop(FakeWorld()).open(PATCH, **values)
        return list((await shop.normal("1.0.0", open=True, **values))["riskReasons"])

    given = await risk(password="given")
    assert (await risk(), given[-1]) == (given, "+1 network: Service app changed")


async def test_risk_and_approvers_see_a_change_beside_a_generated_password(fake: FakeWorld) -> None:
    shop = await Shop(fake, lambda c: c.data.update({"run.sh": f"leak {c.word}"})).open(PATCH)
    plan = await shop.normal("1.0.1")
    assert "+2 access: Secret app: run.sh changed" in plan["riskReasons"]
    rows = {row["field"]: row["new"] for row in plan["changes"] if row["object"] == "Secret app"}
    assert rows == {"data.password": "(kept)", "data[run.sh]": "(secret)"}


def upgrade_concerns(fake: FakeWorld) -> list[str]:
    installed = InstalledVersion(root=ROOT, stored=[(each.dump(), each) for each in fake.cluster.everything()])
    return [each.message for each in findings(installed, "9.0.0", fake.clock.now()) if each.reason == "NotChecked"]


@pytest.mark.parametrize(("chart", "count"), [("1.0.0", 0), ("1.0.1", 1)])
async def test_upgrade_check_lists_a_standard_change_with_a_new_chart(fake: FakeWorld, chart: str, count: int) -> None:
    release = await (await Shop(fake).open(PATCH)).release("1.0.1", chart, image=OTHER_IMAGE)
    await fake.change("std", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    await fake.settle()
    assert ["it has another chart" in each for each in upgrade_concerns(fake)] == [True] * count


async def test_upgrade_check_lists_a_risk_that_was_computed_without_the_objects(fake: FakeWorld) -> None:
    plan = await (await Shop(fake).open(PATCH)).normal("1.0.0", open=True)
    assert upgrade_concerns(fake) == []
    earlier = {**plan, "riskReasons": ["+1 payments-app renders differently each time"]}
    await fake.write_status("ChangeRequest", "chg-2", {"plans": [earlier]})
    assert ["its risk may rise" in each for each in upgrade_concerns(fake)] == [True]
