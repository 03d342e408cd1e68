"""Dependencies that hold some objects, and assessments that need no chart."""

from dataclasses import replace
from datetime import timedelta

from lockflight.api.auditrecord import AuditSubject
from lockflight.api.common import RiskLevel, find
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.fixes import ApplicationFixes, Fix
from lockflight.api.release import Release
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.due_entries import audit_subject
from lockflight.policy.changes.risk import Risk
from lockflight.policy.common.digests import release_digest
from lockflight.policy.plans.adoption import nothing_changes
from lockflight.policy.plans.model import PlanProblem, short_digest
from lockflight.ports.charts import PulledChart
from lockflight.ports.helm import HelmJob
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.changes.assess import Assessment
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.keys import key_of
from tests.fakes import FakeClock, FakeCluster
from tests.fakes.helm import StoredRevision
from tests.unit.policy.builders import (
    NOW,
    PLAN_DIGEST,
    ROOT,
    STACK,
    approval,
    change,
    component,
    deployment_record,
    digest,
    environment,
    hours,
    meta,
    planned,
    release,
    revision,
)
from tests.unit.policy.tables.cases import with_metadata, with_status
from tests.unit.workflow.deps import make_deps

PRODUCTION = environment(promotesFrom=[])
UAT = environment("uat", "UAT", promotesFrom=[], autoPromote=False)
OUTAGE = PlanProblem("RegistryUnreachable", "no answer", final=False)
BROKEN = PlanProblem("ChartUnusable", "no such chart", final=True)
MINUTE = timedelta(minutes=1)


def pinned(version="2.4.0", passed=(), **spec):
    """A release with the digest of its content, so that it can be planned."""
    made = release(version, passed=passed, **{"components": [component(values={"greeting": version})]} | spec)
    content = release_digest(made, {each.name: each.chart_digest for each in made.status.components})
    return with_status(made, digest=content, environments=tuple(each.with_fields(digest=content) for each in passed))


RELEASE, OLD, NEXT = map(pinned, ("2.4.0", "2.3.1", "2.5.0"))


def revision_of(subject):
    return revision(1, subject.spec.version, release_digest=short_digest(subject.status.digest))


def holding(*objects, now=NOW):
    """Dependencies whose API server and store have these objects."""
    clock = FakeClock(now)
    cluster = FakeCluster(clock)
    deps = make_deps(cluster=cluster, clock=clock, audit=AuditTrail(cluster, clock, ROOT, persons=BUILT_IN))
    deps.charts.pulls.append(digest("chart"))
    for each in objects:
        put(deps, each)
    return deps


def put(deps, obj):
    """Create or replace an object; returns it as it is stored."""
    written = deps.hub.put(obj)
    deps.store.put(written)
    return written


async def record(deps, action, obj, key="", stack=STACK, **facts):
    """Put an entry about an object, or another subject, into the audit trail."""
    subject = obj if isinstance(obj, AuditSubject) else audit_subject(obj)
    await deps.audit.seal(stack, AuditEntry(action, subject, key, facts=facts))


def actions(deps):
    return [each.spec.action for each in deps.hub.records()]


def stored(deps, obj):
    return deps.store.find(key_of(obj))


def effective_of(deps, stack=STACK):
    return {each.metadata.name: effective_environment(deps, each) for each in deps.store.list(Environment, stack)}


def moved(obj, namespace):
    """Its namesake in another namespace."""
    return with_metadata(obj, namespace=namespace, uid=f"{obj.metadata.uid}-{namespace}")


def edited(obj):
    """The object after an edit that the operator has not seen."""
    return with_metadata(obj, generation=obj.metadata.generation + 1)


def bulk_change(*stacks, namespace=ROOT, **given):
    """A change for the release 2.4.0 of each stack."""
    releases = [{"stack": each, "name": "payments-2.4.0"} for each in stacks or (STACK,)]
    return with_metadata(change("bulk", releaseRef=None, releases=releases, **given), namespace=namespace)


def during(start, end):
    """A schedule, in hours from NOW."""
    return {"start": NOW + hours(start), "end": NOW + hours(end)}


def activity(name="chg-1042", applications=(), **given):
    what = {"kind": "Maintenance", "description": "patch", "duration": "1h", "applications": list(applications)}
    fields = {"releaseRef": None, "activity": what, "schedule": during(-1, 3), "rollbackPlan": None}
    return change(name, **fields | given)


def running(target, *releases, **given):
    """The environment whose status says that these releases run."""
    rows = (
        {
            "application": each.spec.application,
            "namespace": f"{each.spec.application}-{target.metadata.name}",
            "release": each.metadata.name,
            "version": each.spec.version,
            "digest": each.status.digest,
            "plan_digest": PLAN_DIGEST,
            "promotion_uid": f"uid-{each.metadata.name}-{target.metadata.name}",
            "promotion": f"{each.metadata.name}-{target.metadata.name}",
            "state": "Verified",
            "revisions": [{"helm_release": f"{each.spec.application}-app", "revision": 1}],
            "deployed_at": NOW - hours(48),
            "verified_at": NOW - hours(48),
        }
        for each in releases
    )
    return with_status(target, targets=tuple(TargetStatus(**row | given) for row in rows))


def install(deps, version="2.3.1", namespace="payments-production", helm_release="payments-app", **values):
    """Put a revision of that version into Helm's storage."""
    chart = PulledChart(digest("chart"), None, digest("chart"))
    job = HelmJob(namespace, helm_release, chart, values, MINUTE)
    deployed = revision_of(deps.store.get(Release, STACK, f"payments-{version}") or pinned(version))
    deps.helm._kept[namespace, helm_release].append(
        StoredRevision(replace(deployed, helm_release=helm_release), chart.digest, values, job)
    )


def assessment(name="production", *, risk=RiskLevel.LOW, plan=None, **given):
    """Release 2.4.0 would replace 2.3.1."""
    plan = plan or planned()
    fields = {
        "environment": name,
        "application": "payments",
        "plan": plan,
        "delta": nothing_changes(RELEASE),
        "risk": Risk(risk, ("as computed",)),
        "base": digest("base"),
        "summary_parts": ("new summary",),
        "first": False,
        "release": RELEASE,
        "planned": Planned(plan, {}, {}),
        "revisions": (revision_of(OLD),),
        "replaced": (revision_of(OLD),),
    }
    return Assessment(**fields | given)


def in_clusters(eu, us):
    return replace(eu, by_cluster={"eu": eu, "us": us})


GOVERNED = (
    with_metadata(environment(namespace=ROOT, governance={"approvals": [{"role": "cab"}]}), uid="uid-baseline"),
    PRODUCTION,
)
"""A production whose rules need one approval."""


def approve_rule(rule, by="alice@example"):
    """The rule with one more approval of what its status asks for."""
    entry = approval(by, generation=rule.metadata.generation, plan_digest=rule.status.plan_digest)
    return with_status(rule, approvals=(*rule.status.approvals, entry))


FOLLOWS = environment(promotesFrom=[], calendarRef={"name": "four-weekly"})
HOTFIX = pinned("2.3.2", [deployment_record("production")], type="Hotfix", basedOn={"name": "payments-2.3.1"})
_FIX = Fix(release="payments-2.3.2", version="2.3.2", route="Hotfix", created_at=NOW - hours(3), is_hotfix=True)
_FIXES = ApplicationFixes(
    application="payments", release=_FIX.release, version="2.3.2", promotion_uid="fix", at=NOW - hours(2), fixes=(_FIX,)
)
FIXED = with_status(running(PRODUCTION, HOTFIX), fixes=(_FIXES,))
"""A production with a hotfix that release 2.4.0 lacks."""


def said(status, kind="Ready"):
    """The status and the reason of a condition, if there is one."""
    found = find(status.conditions, kind)
    return found and (found.status, found.reason)


def standard(name="patches", namespace=STACK, **pattern):
    pattern = {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]} | pattern
    spec = {"title": name, "pattern": pattern, "securityImpact": "none", "validUntil": "2027-03-01"}
    return StandardChange.model_validate({"metadata": meta(name, namespace), "spec": spec})
