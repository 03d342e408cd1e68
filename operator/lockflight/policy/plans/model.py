"""Defines ``Plan``, exactly what a promotion would apply, and ``Revision``, what Helm's storage says was applied.

Approvals refer to the plan's digest. Labels on each revision name the release, plan, and promotion that made it. A
``Footprint`` is the compact form in which the two are compared. A "tool" is Argo CD or Flux.
"""

import json
import zlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

from lockflight.api.address import namespace_in
from lockflight.api.common import GROUP, Manifest
from lockflight.api.deployer import DEFAULT_NAMESPACES, DeployerType, Tool
from lockflight.api.environment_rules import DataClass, DataRules
from lockflight.api.rollbacks import RollbackWay


@dataclass(frozen=True, slots=True)
class Ref:
    """A Kubernetes object of a release."""

    api_version: str
    kind: str
    name: str
    namespace: str = ""
    """A further namespace; empty for the target namespace."""

    def __str__(self) -> str:
        return f"{self.kind} {self.qualified_name}"

    @property
    def qualified_name(self) -> str:
        """The name, or ``namespace/name`` in a further namespace."""
        return f"{self.namespace}/{self.name}" if self.namespace else self.name


Refuse = Callable[[str, object, str], None]

LABELED_KINDS: Final = ("ConfigMap", "PersistentVolumeClaim", "Secret")
"""The core kinds that can have a data class label."""


@dataclass(frozen=True, slots=True)
class DataUse:
    """An object that holds data, and how a component refers to it."""

    component: str
    ref: Ref
    via: str
    """The object and field that refer to it, or that the chart contains it."""
    label: str | None = None
    """The data class label in the chart."""


def merge_data_rules(own: DataRules | None, base: DataRules | None, refuse: Refuse) -> DataRules | None:
    """The classes that both rules allow. Classes that the baseline forbids are passed to ``refuse``."""
    if own is None or base is None:
        return own or base
    not_allowed = [each for each in own.allowed if each not in base.allowed]
    if not_allowed:
        refuse("data.allowed", class_names(not_allowed), f"some of {class_names(base.allowed)}")
    common = tuple(each for each in own.allowed if each in base.allowed)
    return DataRules(allowed=common) if common else base


def allowed_classes(rule: DataRules | None) -> tuple[DataClass, ...]:
    """The classes allowed in an environment; none without a rule."""
    return rule.allowed if rule else ()


def class_names(classes: Iterable[DataClass]) -> str:
    """The classes as text, least sensitive first."""
    ordered: list[DataClass] = sorted(classes, key=lambda each: each.rank)
    return ", ".join(ordered) or "none"


class HelmStatus(StrEnum):
    """Helm's own release states."""

    UNKNOWN = "unknown"
    DEPLOYED = "deployed"
    UNINSTALLED = "uninstalled"
    SUPERSEDED = "superseded"
    FAILED = "failed"
    UNINSTALLING = "uninstalling"
    PENDING_INSTALL = "pending-install"
    PENDING_UPGRADE = "pending-upgrade"
    PENDING_ROLLBACK = "pending-rollback"

    @property
    def pending(self) -> bool:
        """Whether an action is in progress, or was when its process died."""
        return self.value.startswith("pending-") or self is HelmStatus.UNINSTALLING


@dataclass(frozen=True, slots=True)
class Revision:
    """One revision in Helm's storage. Lockflight's labels are empty if somebody else installed it."""

    helm_release: str
    revision: int
    status: HelmStatus
    release_digest: str = ""
    """First 40 hexadecimal digits of the release digest."""
    plan: str = ""
    """First 40 hexadecimal digits of the plan digest."""
    promotion_uid: str = ""
    version: str = ""
    """The Release's version, with + written as _."""
    changed_at: datetime | None = field(default=None, compare=False)
    """When Helm last updated the revision."""
    created_at: datetime | None = field(default=None, compare=False)
    """When the API server created the revision's Secret."""
    stored: str = field(default="", compare=False)
    """UID and resourceVersion of its Secret: they change with any change of its contents."""
    tool: Tool | None = None
    """The tool that applied it, without its repository; None for Helm."""
    artifact: str = ""
    """First 40 hexadecimal digits of the digest that was pinned in the tool's object."""
    earlier_status: HelmStatus | None = field(default=None, compare=False, kw_only=True)
    """The status that an uninstall overwrote: ``failed``, ``uninstalling``, or ``deployed`` if it deleted nothing."""


@dataclass(frozen=True, slots=True)
class PlannedCanary:
    """A Rollout of Argo Rollouts, or a Canary of Flagger."""

    name: str
    """``Kind/name``."""
    workload: str
    """``Kind/name`` of the object with its pod template; empty if it has its own."""
    duration: timedelta
    """How long its pauses and analyses take, as far as the manifests say."""
    has_steps: bool = False
    """The new version gets its traffic in steps, or after a preview."""
    has_analysis: bool = False
    """It has metrics or tests that can abort it."""
    skips_analysis: bool = False
    """It tells Flagger to promote without either."""
    active_service: str = ""
    """The Service that a blue-green Rollout switches."""
    leaves_no_pods: bool = False
    """Deleting it takes the pods along, because Flagger is not told to scale its workload up again."""


@dataclass(frozen=True, slots=True)
class PlannedComponent:
    """Exactly what would be applied for one component."""

    name: str
    helm_release: str
    chart_digest: str
    values_digest: str
    manifest_digest: str
    images: tuple[str, ...] = ()
    values_from: tuple[str, ...] = ()
    reversible: bool = True
    unstable: bool = False
    """The chart renders differently each time, so only chart and values are bound."""
    further_resources: tuple[str, ...] = ()
    """What it uses of ``spec.target.furtherNamespaces``, as ``namespace/resource``."""
    wildcard_roles: tuple[str, ...] = ()
    """What it uses of ``spec.target.wildcardRoles``."""
    canaries: tuple[PlannedCanary, ...] = ()
    """They follow from the manifests, so the plan's digest does not name them."""
    unfollowed_canaries: tuple[str, ...] = ()
    """``Canary/name`` of Flagger's Canaries for anything but a Deployment."""
    generated: tuple[tuple[str, frozenset[str]], ...] = ()
    """The Secrets with values that the chart generates, and their keys. The plan's digest does not name them."""
    secret_paths: tuple[str, ...] = ()
    """Digests of the paths of its values from Secrets. ``values_digest`` covers them."""
    other_images: tuple[str, ...] = ()
    """Those in further fields of custom resources. They follow from the manifests, too."""


@dataclass(frozen=True, slots=True)
class PlannedStep:
    """An external step, performed by people or another system after ``after`` components."""

    name: str
    after: int
    role: str
    """The role that attests the result."""
    description: str
    timeout: timedelta
    reversible: bool = True


@dataclass(frozen=True, slots=True)
class RenderedObject:
    """An object of a Helm release in the form in which it is compared: see policy.plans.footprint."""

    kind: str
    name: str
    """``namespace/name`` in a further namespace."""
    digest: str = field(repr=False)
    content: bytes = field(default=b"", repr=False)
    """Compressed JSON, which may contain secrets; empty if only its digest is known."""
    content_again: bytes = field(default=b"", repr=False)
    """The same in a second rendering, if that differs in more than the name."""
    name_again: str = ""
    """Its name in a second rendering, if that differs."""
    may_be_random: bool = False
    """Whether it was deployed by a chart with random values, and it is not known which fields have them."""
    is_hook: bool = False
    is_test: bool = False
    events: tuple[str, ...] = ()
    """When Helm runs it as a hook, such as pre-upgrade."""
    has_pods: bool = False
    host_access: Mapping[str, str] = field(default_factory=dict)
    """Its pods' access to the node, each with a digest of the details."""

    @property
    def is_random(self) -> bool:
        """Whether a field other than its name differs in each rendering."""
        return bool(self.content_again)

    def renderings(self) -> tuple[Manifest, Manifest]:
        """The object in both renderings, under the same name."""
        first = json.loads(zlib.decompress(self.content))
        return first, json.loads(zlib.decompress(self.content_again)) if self.content_again else first


@dataclass(frozen=True, slots=True)
class Footprint:
    """The content of one Helm release in little memory, to compare it with another state."""

    name: str
    """Name of the Helm release."""
    chart: str
    chart_version: str
    chart_digest: str
    """Empty if unknown."""
    values: Mapping[str, str]
    """JSON pointer of each value to its digest, without values from Secrets."""
    objects: Mapping[str, RenderedObject]
    """By ``Kind/name``, with a number if several have the same."""
    secret: frozenset[str] = frozenset()
    """JSON pointers of values from Secrets, which are not compared."""
    secret_texts: Mapping[str, str] = field(default_factory=dict, repr=False, kw_only=True)
    """Those values by their digests, because a chart may escape them."""
    images: frozenset[str] = frozenset()
    """Its images without tag and digest."""
    other_images: tuple[str, ...] = field(default=(), kw_only=True)
    """See ``PlannedComponent``."""
    upgrade: Footprint | None = None
    """What an upgrade applies instead, if the chart renders differently then."""
    with_new_values: Footprint | str | None = None
    """For a running release: its chart rendered with a plan's values, or why that failed; None if not asked for."""
    further_objects: frozenset[str] = frozenset()
    """``Kind/namespace/name`` of the objects in further namespaces."""
    wildcard_roles: frozenset[str] = frozenset()
    """``Kind/name`` of the roles with wildcards, and of the bindings to cluster-admin."""
    tool: Tool | None = None
    """The tool that applies it, without its repository; None for Helm."""
    canaries: tuple[PlannedCanary, ...] = ()

    @property
    def workloads(self) -> frozenset[str]:
        """``Kind/name`` of the objects that create pods."""
        return frozenset(f"{obj.kind}/{obj.name}" for obj in self.objects.values() if obj.has_pods)


@dataclass(frozen=True, slots=True)
class RemovedHelmRelease:
    """A Helm release that would be uninstalled."""

    helm_release: str
    revision: int
    release: str = ""
    """The Release that it belongs to; empty if unknown."""
    version: str = ""
    release_digest: str = ""
    plan: str = ""
    is_gone: bool = False
    """Only the status of the environment still has it."""
    running: RemovedHelmRelease | None = None
    """The earlier revision that runs, if this one has failed."""

    def __str__(self) -> str:
        own = f"revision {self.revision} of {self.release or self.version}"
        return f"{self.running}, with whatever the failed {own} has left" if self.running else own


DIGEST_VERSION: Final = 2
"""The version of today's computation of plan digests. Before you change that, see ADR 0189."""


@dataclass(frozen=True, slots=True)
class Plan:
    """Exactly what would be applied to a target, with its digest."""

    namespace: str
    components: tuple[PlannedComponent, ...]
    digest: str
    secrets_digest: str = ""
    parts: tuple[Footprint, ...] = ()
    """The footprint of each component, to compare with what is running; not part of the digest."""
    steps: tuple[PlannedStep, ...] = ()
    data: tuple[DataUse, ...] = ()
    """The objects with data that the release uses; not part of the digest."""
    unresolved_images: Mapping[str, str] = field(default_factory=dict)
    """Images that are applied by their tag, because their digest could not be found out, and why."""
    resolved_images: frozenset[str] = field(default=frozenset(), kw_only=True)
    """Images that the charts name by tag, as they are applied: with the digest that the registry gave."""
    removes: tuple[RemovedHelmRelease, ...] = ()
    """For action Remove: the Helm releases to uninstall. All other fields are empty then."""
    digest_version: int = DIGEST_VERSION
    hands_over: bool = False
    """Whether ``removes`` keep running."""
    rollback: RollbackWay | None = None
    """For a rollback that does not take today's values: how it is carried out."""

    @property
    def is_gone(self) -> bool:
        """Whether it is the removal of an application that is no longer installed."""
        return any(each.is_gone for each in self.removes)

    @property
    def helm_releases(self) -> frozenset[str]:
        """The names of the Helm releases that it applies."""
        return frozenset(component.helm_release for component in self.components)

    @property
    def irreversible(self) -> tuple[str, ...]:
        """Names of the components and steps that cannot be rolled back."""
        charts = [component.name for component in self.components if not component.reversible]
        # A removal is irreversible, because Helm's history is deleted with the Helm release.
        charts += [
            f"the handover of {row.helm_release}" if self.hands_over else row.helm_release for row in self.removes
        ]
        return (*charts, *(step.name for step in self.steps if not step.reversible))

    @property
    def canary_duration(self) -> timedelta:
        """How long its canaries take: those of one component run at the same time."""
        longest = (max((each.duration for each in c.canaries), default=timedelta()) for c in self.components)
        return sum(longest, timedelta())

    @property
    def images(self) -> tuple[str, ...]:
        """All images of the plan, sorted, without duplicates."""
        return tuple(sorted({image for component in self.components for image in component.images}))

    @property
    def other_images(self) -> tuple[str, ...]:
        """All images in other fields of custom resources, sorted, without duplicates."""
        return tuple(sorted({image for component in self.components for image in component.other_images}))


@dataclass(frozen=True, slots=True)
class Advice:
    """What somebody has to repair, as the code that has found a problem knows it. A gate makes a step of it."""

    who: str
    what: str
    command: str | None = None

    def __str__(self) -> str:
        """The end of a message."""
        return f"the {self.who} has to {self.what}" + (f": {self.command}" if self.command else "")


@dataclass(frozen=True, slots=True)
class PlanProblem:
    """Why there is no plan. ``final`` problems need a new object; all others are retried."""

    reason: str
    message: str
    final: bool = False
    advice: Advice | None = None
    """Takes the place of the step for the reason, which is in policy.gates.plan_problems."""
    without_command: str | None = None

    @classmethod
    def advising(cls, reason: str, cause: str, advice: Advice, *, final: bool = False) -> PlanProblem:
        """A problem whose message ends with the advice, for the channels that show no steps."""
        return cls(reason, f"{cause}; {advice}", final, advice, cause if advice.command else None)

    @property
    def cause(self) -> str:
        """The message for a verdict, without the command that its step has."""
        return self.without_command or self.message


RELEASE_DIGEST_LABEL = f"{GROUP}/release-digest"
PLAN_LABEL = f"{GROUP}/plan"
PROMOTION_LABEL = f"{GROUP}/promotion"
VERSION_LABEL = f"{GROUP}/version"
DEPLOYER_LABEL = f"{GROUP}/deployer"
DEPLOYER_NAMESPACE_LABEL = f"{GROUP}/deployer-namespace"
ARTIFACT_LABEL = f"{GROUP}/artifact"
PLACEMENT_LABELS = (f"{GROUP}/deployer-runs-in", f"{GROUP}/destination", f"{GROUP}/deployer-control-plane")
"""For the fields of ``Tool.placement``. A revision has only those that are set."""


def tool_of(labels: Mapping[str, str]) -> Tool | None:
    """The tool in the labels of a revision; None for Helm."""
    name, namespace = labels.get(DEPLOYER_LABEL, ""), labels.get(DEPLOYER_NAMESPACE_LABEL)
    if name not in DEFAULT_NAMESPACES or not namespace:
        return None
    return Tool(DeployerType(name), namespace, "", *(labels.get(label, "") for label in PLACEMENT_LABELS))


def short_digest(digest: str) -> str:
    """The first 40 hexadecimal digits of a digest, because label values hold at most 63 characters."""
    return digest.removeprefix("sha256:")[:40]


def helm_labels(*, release_digest: str, plan_digest: str, promotion_uid: str, version: str) -> Mapping[str, str]:
    """The labels of a Helm release that a promotion installs."""
    return {
        RELEASE_DIGEST_LABEL: short_digest(release_digest),
        PLAN_LABEL: short_digest(plan_digest),
        PROMOTION_LABEL: promotion_uid,
        VERSION_LABEL: version_label(version),
    }


def version_label(version: str) -> str:
    """The version as a label value: + is not allowed there and becomes _."""
    return version.replace("+", "_")


def access_user(namespace: str) -> str:
    """The user that the operator impersonates to grant people access to a target namespace."""
    return f"lockflight:access:{namespace_in(namespace)}"


def pin_user(namespace: str) -> str:
    """The user that the operator impersonates to read and pin the objects of Argo CD or Flux for a target namespace."""
    return f"lockflight:pin:{namespace_in(namespace)}"


def deployer_user(namespace: str) -> str:
    """The user that the operator impersonates to deploy to a target namespace."""
    return f"lockflight:deployer:{namespace_in(namespace)}"
