"""Production with what was deployed there, put straight into the store and into Helm's storage."""

from collections import defaultdict
from copy import deepcopy
from dataclasses import replace
from datetime import timedelta

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import condition
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase
from lockflight.policy.plans.model import HelmStatus, Ref, Revision, short_digest
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.access.guard import BreakGlassSession
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import Difference
from lockflight.ports.helm import Recorded
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.releases.related_applications import running_targets
from lockflight.workflow.runtime.keys import key_of
from tests.fakes import FakeClock, FakeCluster
from tests.fakes.tools import merged
from tests.unit.operations.train.trains import build, edited
from tests.unit.policy import builders
from tests.unit.policy.builders import NOW, STACK, hours
from tests.unit.workflow.deps import make_deps

API, WEB = "api-production", "web-production"
"""The target namespaces."""
RECORD = "unauthorized-production-api"
MINUTE, SECOND = timedelta(minutes=1), timedelta(seconds=1)
DETECT = {"drift": {"mode": "Detect", "interval": "10m"}}
REGIONS = {"target": {"clusters": ["eu", "us"]}}
MARK = "lockflight.dev/break-glass"


def workload(image="1.0.0", name="app", kind="Deployment", **spec):
    template = {"spec": {"containers": [{"name": "app", "image": f"app:{image}"}]}}
    spec = {"replicas": 1, "template": template, **spec}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def config(name="settings", kind="ConfigMap", **metadata):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}, "data": {"a": "b"}}


def written(at, fields=None, **entry):
    """The metadata of an object that somebody has written then."""
    return {"managedFields": [{"manager": "kubectl", "time": until_text(at), "fieldsV1": fields or {}, **entry}]}


def difference(name="app", what="is 5", path="/spec/replicas", **fields):
    return Difference(Ref("apps/v1", "Deployment", name), path, what, **fields)


def activity(*applications, name="repair", authorized=True, **given):
    """An activity that is scheduled for the two hours before and after now."""
    work = {"kind": "Maintenance", "description": "Repair.", "duration": "1h", "applications": applications or None}
    schedule = {"start": NOW - hours(2), "end": NOW + hours(2)}
    made = builders.change(
        name, releaseRef=None, activity={k: v for k, v in work.items() if v}, **{"schedule": schedule, **given}
    )
    checked = condition("Authorized", authorized, "Checked", "", generation=1, now=schedule["start"])
    return edited(made, conditions=[checked])


def record(*findings, name=RECORD, application="api", phase="Review", **status):
    """A record of unauthorized changes. ``findings`` are the fields of each."""
    spec = {"type": "Emergency", "title": "t", "reason": "r", "environments": ["production"]}
    rows = [{"object": "Deployment app", "what": "/spec/replicas is 5", "firstSeen": NOW, **each} for each in findings]
    spec, status = spec | {"unauthorized": {"application": application}}, {"phase": phase, "findings": rows, **status}
    return ChangeRequest.model_validate({"metadata": builders.meta(name), "spec": spec, "status": status})


def opening(namespace=API, **fields):
    return {"namespace": namespace, "since": SESSION.since, "until": SESSION.until, **fields}


SESSION = BreakGlassSession("ines", "INC-1", NOW + hours(1), since=NOW - hours(1))
"""The one of ``opening()``."""


class Storage:
    """Helm's storage, for reading."""

    def __init__(self):
        self.history, self.records = defaultdict(list), {}

    def add(self, namespace, name, objects, status=HelmStatus.DEPLOYED, values=None, **labels):
        """Without ``objects``, the revision is unreadable. Returns its number."""
        history = self.history[namespace, name]
        if status is HelmStatus.DEPLOYED:
            history[:] = [replace(r, status=HelmStatus.SUPERSEDED) if r.status is status else r for r in history]
        number = history[-1].revision + 1 if history else 1
        history.append(Revision(name, number, status, **labels))
        if objects is not None:
            self.records[namespace, name, number] = Recorded("app", "1.0.0", values or {}, tuple(objects), "")
        return number

    async def revisions(self, namespace, _application, **_):
        return tuple(each for (where, _), history in self.history.items() if where == namespace for each in history)

    async def recorded(self, namespace, helm_release, revision):
        return self.records.get((namespace, helm_release, revision))

    async def gone_kinds(self, *_, **__):
        return frozenset()


class Scene:
    """Version 1.0.0 of each of the ``applications`` has run for a day. ``spec`` is that of the environment."""

    def __init__(self, *objects, applications=("api",), tier="Production", **spec):
        self.clock, self.helm, self.live = FakeClock(NOW), Storage(), defaultdict(dict)
        self.cluster = FakeCluster(self.clock)
        self.cluster.lives = lambda namespace: self.live[namespace]
        self.deps = make_deps(clock=self.clock, cluster=self.cluster, helm=self.helm)
        self.deployments = 0
        self.put(builders.environment(tier=tier, **spec), *objects)
        for application in applications:
            self.deploy(f"{application}-1.0.0")

    def put(self, *objects):
        for each in objects:
            self.deps.store.put(self.cluster.put(each))

    def deploy(self, name, *objects, component="app", phase=Phase.SUCCEEDED, cluster="", to="production", **fields):
        """A promotion that has applied ``objects``, or else a workload. ``fields`` are those of its component."""
        application, _, version = name.partition("-")
        objects, release, self.deployments = objects or (workload(version),), build(name), self.deployments + 1
        namespace, helm_release = f"{cluster}/{application}-{to}".lstrip("/"), f"{application}-{component}"
        at, is_complete = NOW - hours(24) + self.deployments * MINUTE, phase is not Phase.FAILED
        times = {"started": at, "deployed": at, "verified": at} if is_complete else {"started": at}
        made = builders.promotion(f"{name}-{to}{cluster}", release_name=name, to=to, phase=phase, created=at, **times)
        labels = {"release_digest": short_digest(release.status.digest), "promotion_uid": made.metadata.uid}
        status = HelmStatus.DEPLOYED if is_complete else HelmStatus.FAILED
        number = self.helm.add(namespace, helm_release, objects, status, version=version, **labels)
        row = {"name": component, "helm_release": helm_release, "revision": number, "made": [number]}
        row |= {"state": "Deployed" if is_complete else "Failed", **fields}
        plan = made.status.plan.with_fields(namespace=namespace)
        self.put(release, edited(made, application=application, plan=plan, components=[row]))
        if namespace not in self.cluster.namespaces:
            self.cluster.put_namespace(namespace, stack=STACK, environment=to, tier="Production")
            self.namespace(namespace)
        if is_complete:
            self.live[namespace] |= {ref_of(each, namespace): deepcopy(each) for each in objects}
        environment = self.deps.store.get(Environment, STACK, to)
        self.put(edited(environment, targets=running_targets(self.deps, environment)))
        return self.deps.store.promotion(made.metadata.uid)

    def namespace(self, name=API, **fields):
        self.cluster.namespaces[name] = replace(self.cluster.namespaces[name], **fields)
        self.deps.store.put_namespace(self.cluster.namespaces[name])
        return self.cluster.namespaces[name]

    def edit(self, obj, namespace=API, **patch):
        """Create or change a live object by hand."""
        ref = ref_of(obj, namespace)
        self.live[namespace][ref] = merged(self.live[namespace].get(ref, obj), patch)

    def scale(self, replicas=5, namespace=API):
        entry = written(self.clock.now(), {"f:spec": {"f:replicas": {}}}, subresource="scale")
        self.edit(workload(), namespace, spec={"replicas": replicas}, metadata=entry)

    def delete(self, obj):
        self.cluster.delete(obj.kind, STACK, obj.metadata.name)
        self.deps.store.remove(key_of(obj))

    def before(self, port, method, action, *, times=1):
        """Let something happen during the next calls of a method of a port."""
        original, actions = getattr(port, method), [action] * times

        async def call(*arguments, **options):
            if actions:
                actions.pop()()
            return await original(*arguments, **options)

        setattr(port, method, call)

    @property
    def start_deploying(self):
        """An action after which the target of api is reserved."""
        self.reservation = self.deps.executions.reserve(API, "api", "promotion")
        return self.reservation.__enter__

    @property
    def environment(self):
        return self.deps.store.get(Environment, STACK, "production")

    @property
    def effective(self):
        return effective_environment(self.deps, self.environment)

    @property
    def target(self):
        return self.environment.status.targets[0]

    @property
    def promotion(self):
        return self.deps.store.promotion(self.target.promotion_uid)

    def change(self, name=RECORD):
        return self.deps.store.get(ChangeRequest, STACK, name)

    @property
    def findings(self):
        """By change."""
        changes = (each for each in self.deps.store.list(ChangeRequest) if each.status.findings)
        return {each.metadata.name: [row.object for row in each.status.findings] for each in changes}

    @property
    def events(self):
        return [(each.severity.value, each.reason) for each in self.deps.events.events]

    def sealed(self, action):
        return [each.spec.facts for each in self.cluster.records() if each.spec.action == action]

    def condition(self, kind):
        return next(((c.status, c.reason) for c in self.environment.status.conditions if c.type == kind), None)
