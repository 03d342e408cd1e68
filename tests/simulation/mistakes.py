"""Attempts that are in order, except for one mistake. Each is named after the reason that the docs give for it."""

import copy
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any
from unittest.mock import patch

from lockflight.policy.plans.model import HelmStatus, Ref, Revision
from lockflight.ports.charts import CacheError
from tests.fakes.helm import StoredRevision
from tests.fakes.tools import merged
from tests.simulation.judge.model import PRODUCTION
from tests.simulation.memory import MemoryStage
from tests.simulation.scans import Scanning
from tests.simulation.signatures import ENTRY

Json = Mapping[str, Any]
Disturbance = Callable[[MemoryStage], AbstractContextManager[object]]
_TARGET = "payments-production"
_RBAC = "rbac.authorization.k8s.io"


@dataclass(frozen=True)
class Mistake:
    """The fields are merged into the specs of that name."""

    environment: Json = field(default_factory=dict)
    release: Json = field(default_factory=dict)
    component: Json = field(default_factory=dict)
    change: Json = field(default_factory=dict)
    promotion: Json = field(default_factory=dict)
    creator: str | None = "jo"
    """Of the change."""
    objects: tuple[tuple[str, str, Json], ...] = ()
    """Kind, name, and spec of what else exists."""
    disturbance: Disturbance | None = None


def _namespace(**changed: Any) -> Mistake:
    def disturb(stage: MemoryStage) -> AbstractContextManager[object]:
        namespaces = stage.cluster.namespaces
        others = {name: each for name, each in namespaces.items() if name != _TARGET}
        own = {_TARGET: replace(namespaces[_TARGET], **changed)} if changed else {}
        return patch.dict(namespaces, others | own, clear=True)

    return Mistake(disturbance=disturb)


def _values_from(content: bytes, kind: str = "ConfigMap") -> Mistake:
    key = kind, "payments", "more", "values.yaml"
    return Mistake(
        environment={"valuesFrom": [{"kind": kind, "name": "more", "key": "values.yaml"}]},
        disturbance=lambda stage: patch.dict(stage.cluster.configs, {key: content} if content else {}),
    )


def _renders(api_version: str, kind: str, namespace: str = "", **fields: Any) -> Mistake:
    metadata = {"name": "more", **({"namespace": namespace} if namespace else {})}
    obj = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}
    return Mistake(component={"values": {"objects": [obj]}})


def _revision(helm_release: str, status: HelmStatus) -> Disturbance:
    """Somebody else has run Helm."""

    def disturb(stage: MemoryStage) -> AbstractContextManager[object]:
        kept = stage.world.helm._kept
        history = kept[_TARGET, helm_release]
        theirs = StoredRevision(Revision(helm_release, len(history) + 1, status))
        return patch.dict(kept, {(_TARGET, helm_release): [*history, theirs]})

    return disturb


def _data_labeled(data_class: str, **more: Any) -> Mistake:
    labeled = {(_TARGET, Ref("v1", "ConfigMap", "dump")): {"lockflight.dev/data-class": data_class}}
    component = {"values": {"envFrom": [{"configMapRef": {"name": "dump"}}]}, **more}
    return Mistake(component=component, disturbance=lambda stage: patch.dict(stage.cluster.labeled, labeled))


def _calendar(release: Json | None = None, **spec: Any) -> Mistake:
    calendar = ("ReleaseCalendar", "other", {"timeZone": "UTC", **spec})
    return Mistake(environment={"calendarRef": {"name": "other"}}, release=release or {}, objects=(calendar,))


def _freeze(**spec: Any) -> Mistake:
    return Mistake(objects=(("FreezeWindow", "other", {"reason": "stop", "timeZone": "UTC", **spec}),))


def _upstream(**spec: Any) -> Mistake:
    return Mistake(environment={"promotesFrom": ["other"]}, objects=(("Environment", "other", spec),))


def _emergency(**incident: str) -> Mistake:
    facts = {"id": "INC-1", "severity": "Sev1", "openedAt": "2026-11-30T00:00:00Z", **incident}
    return Mistake(change={"type": "Emergency", "incident": facts})


_STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch"}}
_EVERYTHING = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]
_ERRORS = {"server": "main", "query": 'errors{version="none",cluster=""}', "threshold": {"max": 1}}
_LONG_VERIFICATION = {"exit": {"verification": [{"name": "e", "metrics": {**_ERRORS, "interval": "10m", "count": 30}}]}}
_ANY_USER = {"apiGroup": _RBAC, "kind": "Group", "name": "system:authenticated"}
MISTAKES = {
    "NamespaceMissing": _namespace(),
    "NamespaceTerminating": _namespace(terminating=True),
    "NamespaceNotBound": _namespace(labels={}),
    "NamespaceBoundElsewhere": _namespace(
        labels={
            "lockflight.dev/stack": "cards",
            "lockflight.dev/environment": PRODUCTION,
            "lockflight.dev/tier": "Production",
        }
    ),
    "ClusterMissing": Mistake(environment={"target": {"cluster": "nowhere"}}),
    "Unmanaged": Mistake(
        component={"name": "web"},
        change={"rollbackPlan": {"strategy": "Manual"}},
        disturbance=_revision("payments-web", HelmStatus.DEPLOYED),
    ),
    "HelmLocked": Mistake(disturbance=_revision("payments-app", HelmStatus.PENDING_UPGRADE)),
    "ValuesMissing": _values_from(b""),
    "ValuesUnreadable": _values_from(b"- no mapping"),
    "ValuesTooLarge": _values_from(b"text: " + b"x" * 2**21),
    "ValuesNotCanonical": _values_from(b"number: 9007199254740993", "Secret"),
    "RenderFailed": Mistake(disturbance=lambda stage: patch.object(stage.world.helm, "render_error", "no such value")),
    "CacheFull": Mistake(disturbance=lambda stage: patch.object(stage.world.helm, "disk_full", CacheError("no space"))),
    "ReleaseNotReady": Mistake(component={"chart": {"version": "0.0.1"}}),
    "ClusterScoped": _renders(f"{_RBAC}/v1", "ClusterRole", rules=[]),
    "NamespaceNotAllowed": _renders("v1", "ConfigMap", "elsewhere"),
    "WildcardRole": _renders(f"{_RBAC}/v1", "Role", rules=_EVERYTHING),
    "GrantNotAllowed": _renders(
        f"{_RBAC}/v1", "RoleBinding", roleRef={"apiGroup": _RBAC, "kind": "Role", "name": "edit"}, subjects=[_ANY_USER]
    ),
    "HelmStorageSecret": _renders("v1", "Secret", type="helm.sh/release.v1"),
    "EnvironmentInvalid": Mistake(objects=(("Environment", "bypassed", {"tier": "UAT", "promotesFrom": []}),)),
    "Retired": Mistake(environment={"retired": True}),
    "QueryInvalid": Mistake(
        environment={
            "watch": {
                "duration": "10m",
                "metrics": [{"name": "e", "server": "none", "query": "e", "threshold": {"max": 1}}],
            }
        }
    ),
    "UpstreamIsLocal": _upstream(tier="Local"),
    "UpstreamRetired": _upstream(tier="UAT", retired=True),
    "NotTagged": Mistake(environment={"entry": {"taggedOnly": True}}),
    "RepositoryNotAllowed": Mistake(environment={"entry": {"repositories": ["https://git.example/bank/payments"]}}),
    "ImageNotResolved": Mistake(component={"values": {"image": "registry.example/app:latest"}}),
    "BaseMissing": Mistake(release={"type": "Config", "basedOn": {"name": "payments-0.1.0"}}),
    "ContentDiffersFromBase": Mistake(
        release={"type": "Config", "basedOn": {"name": "payments-1.0.0"}},
        component={"values": {"image": f"registry.example/app@sha256:{'d' * 64}"}},
    ),
    "BaseNotRunning": Mistake(release={"type": "Hotfix", "basedOn": {"name": "payments-1.0.1"}}),
    "EvidenceUnsigned": Mistake(environment={"entry": {"signed": ["static-analysis"], "trust": ENTRY["trust"]}}),
    "RequirementMissing": Mistake(release={"requires": [{"application": "ledger", "version": ">=1"}]}),
    "CalendarMissing": Mistake(environment={"calendarRef": {"name": "nowhere"}}),
    "CalendarInvalid": _calendar(sprint={"start": "2026-11-02"}, holidays={"country": "XX"}),
    "TrainUnknown": _calendar({"train": "2027.77"}, sprint={"start": "2026-11-02"}),
    "MovedTrainUnknown": _calendar(
        sprint={"start": "2026-11-02"},
        movedTrains=[{"name": "2027.77", "production": "2027-03-02T09:00:00", "reason": "not ready"}],
    ),
    "FreezeStartsTooSoon": replace(_freeze(start="2026-12-01T13:00:00"), environment=_LONG_VERIFICATION),
    "FreezeInvalid": _freeze(start="2020-01-01T00:00:00", timeZone="Mars/Olympus"),
    "WindowMissing": Mistake(environment={"entry": {"requireWindow": True}}),
    "WindowInvalid": _calendar(
        changeWindows=[{"name": "w", "types": ["Normal"], "rrule": "FREQ=WEEKLY;BYDAY=XX", "duration": "1h"}]
    ),
    "ChangeMissing": Mistake(promotion={"changeRequestRef": {"name": "nowhere"}}),
    "ChangeForOtherEnvironments": Mistake(
        change={"environments": ["other"]}, objects=(("Environment", "other", {"tier": "Local"}),)
    ),
    "ChangeForAnotherRelease": Mistake(change={"releaseRef": {"name": "payments-1.0.0"}}),
    "ChangeForAnotherAction": Mistake(change={"action": "Remove", "rollbackPlan": {"strategy": "Manual"}}),
    "ChangeTypeNotAllowed": replace(_emergency(), environment={"changeControl": {"emergency": None}}),
    "SeverityNotAllowed": _emergency(severity="Sev3"),
    "IncidentInFuture": _emergency(openedAt="2030-01-01T00:00:00Z"),
    "NotSubmitted": Mistake(creator="system:serviceaccount:payments:ci"),
    "CreatorUnknown": Mistake(creator=None),
    "StandardChangeMissing": Mistake(change={**_STANDARD, "standardChangeRef": {"name": "nowhere"}}),
    "SecurityImpactMissing": Mistake(change={"impact": None}),
    "AssessmentMissing": Mistake(change={"risk": None}),
    "NoRollbackPlan": Mistake(change={"rollbackPlan": None}),
    "StepsMissing": Mistake(change={"rollbackPlan": {"strategy": "Manual", "steps": []}}),
    "NotFirstDeployment": Mistake(change={"rollbackPlan": {"strategy": "Uninstall"}}),
    "Irreversible": Mistake(component={"reversible": False}),
    "DataClassNotAllowed": Mistake(component={"data": [{"name": "dump", "class": "Anonymized"}]}),
    "DataLabelNotAllowed": _data_labeled("Anonymized"),
    "DataLabelContradicts": _data_labeled("Production", data=[{"name": "dump", "class": "Synthetic"}]),
    "DataLabelUnknown": _data_labeled("Secret"),
    "BranchNotAllowed": Mistake(release={"source": {"branch": "feature"}}),
    "EvidenceMissing": Mistake(release={"evidence": []}),
    "ReleaseMissing": Mistake(promotion={"releaseRef": {"name": "payments-0.0.1"}}),
    "ChangeHeld": Mistake(change={"hold": {"reason": "not today"}}),
    "ScheduleNotStarted": Mistake(
        change={"schedule": {"start": "2026-12-03T00:00:00Z", "end": "2026-12-04T00:00:00Z"}}
    ),
    "BranchOnlyForFixes": Mistake(
        environment={"entry": {"fixBranches": ["hotfix/*"]}}, release={"source": {"branch": "hotfix/1"}}
    ),
}


class Mistaken(Scanning):
    _attempt: tuple[str, ExitStack] | None = None
    """The name of its change and its promotion, and what corrects the mistake."""

    async def attempt(self, mistake: str) -> str | None:
        """A new patch, with an approved change."""
        if self._attempt is not None:
            return None
        stage, how, version = self.stage, MISTAKES[mistake], f"1.0.{len(self.model.releases)}"
        name, corrections = self._attempt = f"attempt-{version}", ExitStack()
        if how.disturbance is not None:
            corrections.enter_context(how.disturbance(stage))
        for kind, other, spec in how.objects:
            await stage.create(kind, other, dict(spec), by="petra")
            corrections.callback(stage.delete, stage.find(kind, other))
        corrections.callback(self._put_back, copy.deepcopy(stage.find("Environment", PRODUCTION)["spec"]))
        self._merge("Environment", PRODUCTION, spec=how.environment)
        await self.release(version)
        (component,) = self._release(version)["spec"]["components"]
        release = {"components": [merged(component, how.component)], **how.release}
        self._merge("Release", f"{stage.stack}-{version}", spec=release)
        await self.change(name, version, how.change.get("type", "Normal"))
        self._merge(
            "ChangeRequest", name, spec=how.change, metadata={"annotations": {"lockflight.dev/creator": how.creator}}
        )
        await self.approve(name)
        await self.promote(name, version, name)
        self._merge("Promotion", name, spec=how.promotion)
        self.model.promotions[name].mistake = mistake
        return f"jo tries to deploy {version}, with the mistake {mistake}"

    def _merge(self, kind: str, name: str, **fields: Json) -> None:
        self.stage.cluster.put(merged(self.stage.find(kind, name), fields))

    def _put_back(self, spec: Json) -> None:
        self.stage.cluster.put(self.stage.find("Environment", PRODUCTION) | {"spec": spec})

    async def give_up(self) -> str | None:
        if self._attempt is None:
            return None
        (name, corrections), self._attempt = self._attempt, None
        await self.abort(name)
        await self.cancel(name)
        corrections.close()
        self.stage.world.clock.advance(timedelta(minutes=1))
        return "jo gives up, and the mistake is corrected"
