"""Nothing reaches a reader who may not have it: marks are planted, and all that each role can read is searched."""

import base64
import gzip
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from structlog.testing import capture_logs

from lockflight.api.failure_log import FAILURE_LOGS
from lockflight.api.kinds import BY_NAME
from lockflight.policy.audit.archive import RECORDS_FOLDER
from lockflight.policy.audit.retention.archived import RELEASES_FOLDER
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.ports.kubernetes import JobResult
from tests.external.ticket_systems.rig import Rig
from tests.fakes.helm import rendering
from tests.ticket_stand_ins import stand_in
from tests.unit.charts.helm import rights, template
from tests.workflow.notifications.test_personal_notifiers import bind, unbind
from tests.workflow.promotions.test_failure_logs import crashes_until_the_rollback
from tests.workflow.retention import archive_records, prune, with_archive
from tests.workflow.terminal import run_as
from tests.workflow.test_notifications import ALL_NEWS, Post, notifier
from tests.workflow.world import ROOT, SMOKE, FakeWorld

LOGS = {"log-of-helm-test-4711", "log-of-job-4711", "log-of-crash-4711"}
PASSWORDS = {f"Pw-{place}-4711" for place in ("baseline", "environment", "edit", "url", "env", "file", "job", "fix")}
PLAN = "host-in-the-plan-4711"
MARKS = LOGS | PASSWORDS | {PLAN}
TARGET = "payments-production"
HOOKS = "https://hooks.example/"

BOARD = {"approvals": [{"role": "cab", "count": 1}]}
ENV = [{"name": "API_TOKEN", "value": "Pw-job-4711"}]
JOB = {"name": "regression", "job": {"template": {"spec": {"template": {"spec": {"containers": [{"env": ENV}]}}}}}}
VALUES = {
    "url": "postgres://app:Pw-url-4711@db/payments",
    "env": [{"name": "DB_PASSWORD", "value": "Pw-env-4711"}],
    "file": "host: db\npassword: Pw-file-4711\n",
}
COMMANDS = (
    "why p", "why p2", "diff chg-2", "report change chg-2", "report release payments-1.0.0", "report process",
    "report environment production", "audit rules --env production --on 2027-01-01", "cab agenda",
    "rule approve environment/production",
)  # fmt: skip


def user(name: str) -> list[dict[str, str]]:
    return [{"kind": "User", "name": name}]


def careless_chart(job: HelmJob) -> Rendered:
    """Puts every value into a ConfigMap, also in base64."""
    data = {name: json.dumps(value) for name, value in job.values.items()}
    data["encoded"] = base64.b64encode(job.values.get("password", "").encode()).decode()
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": data}
    return Rendered((*rendering(job).objects, config))


class Cluster:
    """What has ever been in the API server, and who may read it according to the charts."""

    def __init__(self, world: FakeWorld) -> None:
        self._world, self._seen = world, set[tuple[str, str, str, str, str]]()
        people = {"signers": {"qa": user("tester")}, "releasers": user("developer")}
        self._installed = [
            *template("lockflight", {"people": {"cab": user("cab"), "auditors": user("auditor")}}),
            *template("lockflight-stack", {"stack": "payments", "people": people}),
            # What spec.access of an Environment creates.
            {
                "kind": "RoleBinding",
                "metadata": {"namespace": TARGET},
                "roleRef": {"kind": "ClusterRole", "name": "lockflight-access-view"},
                "subjects": user("on-call"),
            },
        ]

    def look(self) -> None:
        """A password may stay in the spec into which somebody has written it, and nowhere else."""
        for raw in json.loads(json.dumps(self._world.cluster.all_raw())):
            if raw["kind"] in ("Environment", "Release"):
                raw |= {"spec": None, "status": raw.get("status", {}) | {"approvedSpec": None}}
            meta = raw["metadata"]
            self._seen.add(("lockflight.dev", BY_NAME[raw["kind"]].plural, meta["namespace"], meta["name"], str(raw)))
        for ref, patch in self._world.cluster.patches:
            assert ref.name == FAILURE_LOGS
            self._seen |= {("", "secrets", TARGET, ref.name, str(base64.b64decode(v))) for v in patch["data"].values()}

    def read_by(self, person: str) -> str:
        granted = set(self._rights(person))
        return " ".join(
            text
            for group, resource, namespace, name, text in self._seen
            for verb in ("get", "list")
            if {(place, group, resource, each, verb) for place in (namespace, None) for each in (name, "")} & granted
        )

    def _rights(self, person: str) -> Iterator[tuple[Any, ...]]:
        for binding in self._installed:
            if any(each["name"] == person for each in binding.get("subjects") or ()):
                for role in self._roles(binding["roleRef"]):
                    rules = [each for each in role.get("rules") or () if "resources" in each]
                    yield from ((binding["metadata"].get("namespace"), *each) for each in rights({"rules": rules}))

    def _roles(self, ref: dict[str, str]) -> Iterator[dict[str, Any]]:
        for role in (
            o for o in self._installed if (o["kind"], o["metadata"].get("name")) == (ref["kind"], ref["name"])
        ):
            yield role
            for selector in role.get("aggregationRule", {}).get("clusterRoleSelectors", ()):
                labels = selector["matchLabels"].items()
                yield from (o for o in self._installed if labels <= o["metadata"].get("labels", {}).items())


def marks_in(*texts: object) -> set[str]:
    text = str(texts)
    return {mark for mark in MARKS if mark in text or base64.b64encode(mark.encode()).decode() in text}


def files_in(folder: Path) -> list[bytes]:
    return [each.read_bytes() for each in folder.rglob("*") if each.is_file()]


async def story(rig: Rig, cluster: Cluster, post: Post) -> None:
    """A release passes its checks in production. Its Config release crashes. Then the rules need approval."""
    world = rig.fake
    world.helm._render, world.helm.test_log = careless_chart, "log-of-helm-test-4711"
    job = JobResult(succeeded=True, message="with Pw-job-4711", log="log-of-job-4711 Pw-job-4711 Pw-env-4711")
    world.cluster.job_results["lockflight-regression"] = job
    baseline = {"kind": "Environment", "metadata": {"name": "production", "namespace": ROOT}}
    spec = {"tier": "Production", "values": {"apiKey": "Pw-baseline-4711"}}
    await world.write({**baseline, "spec": spec})
    checks = {"verification": [*SMOKE["verification"], JOB]}
    await world.edit("Environment", "production", values={"password": "Pw-environment-4711"}, exit=checks)

    async def ship(release: str, change: str, promotion: str, strategy: str) -> None:
        await world.change(change, release, strategy)
        await world.promote(release, "production", name=promotion)
        await rig.until(lambda: "reading" in (rig._status("ChangeRequest", change).get("tickets") or [{}])[-1])
        await post.later(seconds=61)
        cluster.look()
        rig.people.approve(rig.people.numbers()[-1], "alice")
        await rig.until(lambda: rig._status("Promotion", promotion).get("finishedAt"))
        cluster.look()

    await ship(await world.release("1.0.0", values={"app": VALUES}), "chg-1", "p", "Uninstall")
    await world.edit("Environment", "production", values={"password": "Pw-edit-4711"})
    crashes_until_the_rollback(world, "log-of-crash-4711 Pw-fix-4711")
    world.helm.fail("payments-app", 'invalid value "Pw-fix-4711"')
    fixed = {"url": f"postgres://app:Pw-fix-4711@{PLAN}/payments", "env": VALUES["env"], "file": "host: other"}
    base = {"type": "Config", "basedOn": {"name": "payments-1.0.0"}}
    fix = await world.release("1.0.0+cfg.1", name="payments-cfg", values={"app": fixed}, **base)
    await ship(fix, "chg-2", "p2", "HelmRollback")
    assert (await world.phase("p"), await world.phase("p2")) == ("Succeeded", "RolledBack")
    await rig.run(10)
    await world.write({**baseline, "spec": {**spec, "governance": BOARD}})


async def test_each_role_reads_only_what_is_meant_for_it(tmp_path: Path) -> None:
    world = FakeWorld()
    world.process.deps.options = replace(world.process.deps.options, secrets_key=b"k" * 32)
    cluster, archive = Cluster(world), with_archive(world)
    with capture_logs() as log:
        async with stand_in("Jira", world.clock.now) as server:
            rig = Rig(world, server)
            await rig.install()
            for person in ("member", "leaver"):
                bind(world, "User", person, "cab")
                post = await notifier(world, person, url=f"{HOOKS}{person}", person=person, asks=["cab"], news=ALL_NEWS)
            unbind(world, "User", "leaver")
            await story(rig, cluster, post)
            await rig.worker.close()
        await post.later(minutes=2)
        cluster.look()
        printed = {}
        for command in (*COMMANDS, f"audit export --to {tmp_path}/pack"):
            result = await run_as(world, "auditor", command.split(), "payments")
            assert result.exit_code == 0, (command, result.output)
            printed[command] = result.output
        await prune(world)
        await archive_records(world)

    rig.people.customers.add("customer")
    issues = [rig.people.issue(number) for number in rig.people.numbers()]
    files = [content for number in rig.people.numbers() for _, content in rig.people.attachments(number)]
    stored = {name: gzip.decompress(each) if name.endswith(".gz") else each for name, each in archive.contents.items()}
    assert all(any(name.startswith(folder) for name in stored) for folder in (RECORDS_FOLDER, RELEASES_FOLDER))
    assert {url for url, _ in world.notify.posts} == {f"{HOOKS}member"}
    found = {
        person: marks_in(cluster.read_by(person)) for person in ("tester", "developer", "cab", "auditor", "on-call")
    }
    found |= {
        "commands": marks_in(printed),
        "evidence pack": marks_in(files_in(tmp_path)),
        "archive": marks_in(stored) - {PLAN},
        "events, metrics, and the operator's log": marks_in(world.events.events, vars(world.metrics), log),
        "recipient of notifications": marks_in([each.body for _, each in world.notify.posts]) - {PLAN},
        "ticket agent": marks_in(issues, files),
        "ticket customer": marks_in(
            [each["fields"] for each in issues], [rig.people.shown_to(n, "customer") for n in rig.people.numbers()]
        ),
    }
    readers_of_plans = ("tester", "developer", "cab", "auditor", "commands", "evidence pack", "ticket agent")
    assert found == {name: {PLAN} if name in readers_of_plans else set() for name in found} | {"on-call": LOGS}
    assert not any(rig.people.shown_to(number, "customer") for number in rig.people.numbers())
    assert f"kubectl -n {TARGET} get secret {FAILURE_LOGS} -o go-template=" in printed["why p2"]
    # No mask was deployed.
    deployed = world.helm.history(TARGET, "payments-app")[-1].values
    assert marks_in(deployed) == {f"Pw-{place}-4711" for place in ("baseline", "environment", "url", "env", "file")}
