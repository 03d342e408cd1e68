"""Routine work and an open guard, with kubectl, the charts' RBAC, and the admission policies."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import IMAGE, OTHER_IMAGE, advance_until, eventually

pytestmark = pytest.mark.own_cluster


def _entry(level, purpose, group):
    return {"level": level, "purpose": purpose, "subjects": [{"kind": "Group", "name": group}]}


# ines is on call, carol has an entry as before purpose OnCall existed, and gus is in the emergency group.
ON_CALL = _entry("Operate", "OnCall", "incident")
ACCESS = [ON_CALL, _entry("Operate", "Operations", "business"), _entry("Edit", "Operations", "lockflight-break-glass")]
CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
SPEC = {"promotesFrom": [], "drift": {"interval": "1m"}, "changeControl": CONTROL, "access": ACCESS}
WORKLOADS = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: 1
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec: {{containers: [{{name: web, image: "{IMAGE}"}}]}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {{name: report}}
spec:
  schedule: 0 0 29 2 *
  jobTemplate:
    spec:
      template:
        spec: {{restartPolicy: Never, containers: [{{name: report, image: "{IMAGE}"}}]}}
"""
RESTART, SCALE = ("rollout", "restart", "deployment/web"), ("scale", "deployment/web", "--replicas=3")
RUN = ("create", "job", "now", "--from=cronjob/report")
SET_IMAGE = ("set", "image", "deployment/web", f"web={OTHER_IMAGE}")
ANY_JOB = ("create", "job", "mine", f"--image={OTHER_IMAGE}")


def _only_workloads(chart):
    for path in (chart / "templates").rglob("*.yaml"):
        path.unlink()
    (chart / "templates/workloads.yaml").write_text(WORKLOADS)


def _ship(stack, version):
    stack.chart(version, edit=_only_workloads)
    release = stack.release(version)
    stack.approve_plan(stack.change(f"chg-{version}", release))
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded")


def _refusal(stack, target, person, *command, stdin=None):
    """Why kubectl fails; empty if it does not."""
    try:
        stack.kubectl(*command, person=person, namespace=target, stdin=stdin)
    except CommandFailedError as error:
        return error.stderr
    return ""


def _facts(stack, action):
    records = stack.objects("auditrecords", labels=f"lockflight.dev/stack={stack.name}", namespace="lockflight-system")
    return [record["spec"]["facts"] for record in records if record["spec"]["action"] == action]


def _unauthorized(stack):
    return [row for change in stack.objects("lfchg") for row in change.get("status", {}).get("findings", ())]


def test_where_the_guard_is_off_the_entry_still_changes_no_image(stack):
    stack.install([{"name": "integration", "tier": "Integration", "spec": {"autoPromote": False, "access": [ON_CALL]}}])
    target = f"{stack.name}-integration"
    stack.kubectl("apply", "-f", "-", stdin=WORKLOADS, namespace=target)
    eventually(lambda: not _refusal(stack, target, "ines", *RESTART), "the restart to be allowed")
    assert "but not change it" in _refusal(stack, target, "ines", *SET_IMAGE)
    forged = ("annotate", "--overwrite", "deployment/web", "lockflight.dev/restarted-by=now alice")
    assert "but not change it" in _refusal(stack, target, "ines", *forged)
    assert "only run a CronJob as it is" in _refusal(stack, target, "ines", *ANY_JOB)
    assert _refusal(stack, target, "admin", *SET_IMAGE) == ""


@pytest.mark.usefixtures("incident_managers")
def test_routine_work_and_work_while_the_guard_is_open(stack, clock):
    stack.install([{"name": "production", "tier": "Production", "spec": SPEC}])
    target = f"{stack.name}-production"
    _ship(stack, "1.0.0")
    _only_the_on_call_team_does_routine_work(stack, target)
    _an_activity_opens_the_guard(stack, target)
    _emergency_access_lists_what_it_created(stack, target)
    known = _unauthorized(stack)

    def is_recorded():
        return len(_facts(stack, "Operated")) == len(("restart", "scale", "job"))

    advance_until(clock, is_recorded, "routine work to be recorded")
    assert {(each["what"], each.get("changedBy")) for each in _facts(stack, "Operated")} == {
        ("was restarted", "ines"),
        ("was scaled to 3, promoted was 1", None),
        ("was started from CronJob report", "ines"),
    }
    rows = stack.status("lfenv", "production")["access"]
    assert {row["level"] for row in rows if row["subject"] == "Group incident"} <= {"View", "Operate"}
    _ship(stack, "1.1.0")
    assert stack.get("deployment", "web", target)["spec"]["replicas"] == 1
    assert _unauthorized(stack) == known


def _only_the_on_call_team_does_routine_work(stack, target):
    delete_pod = ("delete", "pod", stack.objects("pods", namespace=target)[0]["metadata"]["name"], "--wait=false")
    for command in (delete_pod, RESTART, SCALE, RUN):
        for person in ("carol", "gus", "admin"):
            assert "forbidden" in _refusal(stack, target, person, *command).lower(), (person, command)
        if command is RESTART:
            assert " restart deployments.apps" in _refusal(stack, target, "admin", *RESTART)
        assert _refusal(stack, target, "ines", *command) == ""
    for command in (SET_IMAGE, ANY_JOB, ("delete", "deployment/web"), ("create", "job", "lockflight-x", RUN[-1])):
        assert "forbidden" in _refusal(stack, target, "ines", *command).lower(), command

    job = json.loads(stack.kubectl("create", "job", "other", RUN[-1], "--dry-run=client", "-o=json", namespace=target))
    job["spec"]["template"]["spec"]["containers"][0]["image"] = OTHER_IMAGE
    created = stack.kubectl("create", "-f", "-", "-o=json", stdin=json.dumps(job), person="ines", namespace=target)
    assert json.loads(created)["spec"]["suspend"] is True
    eventually(lambda: not stack.get("job", "other", target), "the other Job to be deleted")
    eventually(lambda: stack.get("job", "now", target)["spec"]["suspend"] is False, "the Job to be resumed")
    assert OTHER_IMAGE not in json.dumps(stack.objects("pods", namespace=target))


def _write_while_open(stack, target, name, *options):
    """Returns what ``guard close`` prints."""
    opened = stack.lockflight("guard", "open", target, *options, person="ines")
    assert opened.returncode == 0, opened.stderr
    create = ("create", "deployment", name, f"--image={IMAGE}")
    eventually(lambda: not _refusal(stack, target, "gus", *create), "the guard to open")
    eventually(
        lambda: stack.condition("lfenv", "production", "BreakGlassActive").get("status") == "True", "the operator"
    )
    assert "only for the group lockflight-break-glass" in _refusal(stack, target, "admin", *SET_IMAGE)
    closed = stack.lockflight("guard", "close", target, person="ines")
    assert closed.returncode == 0, closed.stderr
    stack.wait_for_condition("lfenv", "production", "BreakGlassActive", "BreakGlassEnded")
    return closed.stdout + closed.stderr


def _an_activity_opens_the_guard(stack, target):
    now = datetime.now(UTC)
    start, end = (f"{now + timedelta(hours=hours):%Y-%m-%dT%H:%M:%SZ}" for hours in (0, 2))
    spec = {
        "type": "Normal",
        "title": "repair",
        "reason": "wrong rows",
        "activity": {"kind": "Maintenance", "description": "Repair the rows.", "duration": "30m"},
        "environments": ["production"],
        "risk": {"assessment": "none"},
        "impact": {"security": "none"},
        "rollbackPlan": {"strategy": "Manual", "steps": ["restore"]},
        "schedule": {"start": start, "end": end},
    }
    stack.create("ChangeRequest", "repair", spec)
    stack.wait_for_condition("lfchg", "repair", "Authorized", "NotAuthorized")
    assert "is not authorized" in stack.lockflight("guard", "open", target, "--change=repair", person="ines").stderr
    stack.approve_plan("repair")
    stack.wait_for_condition("lfchg", "repair", "Authorized", "Authorized")
    assert "Deployment planned was created (by gus)" in _write_while_open(stack, target, "planned", "--change=repair")
    assert stack.status("lfchg", "repair")["openings"][0]["until"] == end
    assert _unauthorized(stack) == []


def _emergency_access_lists_what_it_created(stack, target):
    printed = _write_while_open(stack, target, "urgent", "--reason=INC-1")
    assert "Deployment urgent was created (by gus)" in printed
    assert "planned" not in printed
    assert [row["object"] for row in _unauthorized(stack)] == [f"Namespace/{target}", "Deployment urgent"]
    assert "Deployment urgent" in [write["object"] for write in _facts(stack, "GuardClosed")[-1]["writes"]]
