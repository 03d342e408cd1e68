"""Defines what the code for Argo CD and for Flux (the "tools") shares: the interface ``ToolObjects`` and its types.

A ``Site`` is one component of a release in one target namespace. The platform team creates an Application, or a
Kustomization and an OCIRepository, for it. An annotation on them, the "consent", allows Lockflight to "pin" them, which
means to set the digest of the OCI artifact that the tool applies.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol

from lockflight.api import reasons
from lockflight.api.common import Manifest, shortened, shown
from lockflight.api.deployer import CONSENT_ANNOTATION, NOT_PINNED, PIN_ANNOTATION, TARGET_CLUSTER_LABEL, Tool, consent
from lockflight.api.next_steps import PLATFORM_TEAM
from lockflight.api.schema import annotation, at, text_at
from lockflight.policy.plans.model import Advice, PlanProblem, pin_user

_MAX_MESSAGE: Final = 900


@dataclass(frozen=True, slots=True)
class ToolKind:
    """A kind of a tool's objects."""

    api_version: str
    kind: str
    plural: str


@dataclass(frozen=True, slots=True)
class Site:
    """One component in one target, and the tool that deploys it."""

    stack: str
    environment: str
    namespace: str
    """The address of the target namespace."""
    helm_release: str
    tool: Tool
    name: str = ""
    """What the tool's objects were called when they were last found; empty to search for them."""

    @property
    def consent(self) -> str:
        """The value that the consent annotation must have on the tool's objects."""
        return consent(self.stack, self.environment, self.helm_release, self.cluster_label)

    @property
    def cluster_label(self) -> str:
        """The target's cluster in the objects of a central Argo CD; empty for other tools."""
        return self.tool.cluster_label(self.namespace)

    @property
    def tool_cluster(self) -> str:
        """The Cluster that has the tool's objects; empty for the hub."""
        return self.tool.cluster(self.namespace)

    @property
    def project(self) -> str:
        """The name of the AppProject, which is in ``tool.home``."""
        return self.tool.project(self.namespace)

    @property
    def pin_user(self) -> str:
        """The user that reads and pins the tool's objects, in the tool's cluster."""
        return pin_user(self.tool.target_name(self.namespace))


@dataclass(frozen=True, slots=True)
class ApplyRequest:
    """A request that the tool apply the artifact with this digest."""

    repository: str
    digest: str
    token: str
    """Tells this request from earlier ones for the same digest."""
    at: str = ""
    """When it was made, in RFC 3339."""
    waits_for_destination: bool = True
    """Whether a sync is repeated that has failed because the tool does not know or reach the target cluster."""


@dataclass(frozen=True, slots=True)
class Patch:
    """A merge patch of a tool's object as it was read."""

    kind: ToolKind
    obj: Manifest
    changes: Manifest


@dataclass(frozen=True, slots=True)
class Pending:
    """The tool is not done yet. ``message`` has its own words, if it has any."""

    message: str


@dataclass(frozen=True, slots=True)
class Failed:
    """The tool could not apply the artifact."""

    message: str


Step = Patch | Pending | Failed | None
"""What comes next; None if nothing is left to do."""


class ToolObjects(Protocol):
    """The objects with which a tool deploys one component, as they were read."""

    @property
    def name(self) -> str:
        """The name of the Application or the Kustomization."""
        ...

    @property
    def repository(self) -> str:
        """From where the tool pulls."""
        ...

    @property
    def pinned(self) -> str:
        """The digest that the tool is to apply; empty unless Lockflight has pinned the objects."""
        ...

    @property
    def applied(self) -> str:
        """The revision that the tool last applied or tried to apply; empty if there is none."""
        ...

    @property
    def may_apply(self) -> frozenset[str]:
        """The digests that the tool may apply at any time, until it is pinned again or unpinned."""
        ...

    def problem(self) -> PlanProblem | None:
        """Why the tool would not apply exactly the artifact that is pinned next."""
        ...

    def pin(self, request: ApplyRequest) -> Step:
        """The next step until the tool has applied the artifact."""
        ...

    def unpin(self, *, wait: bool = True) -> Step:
        """The next step until the tool leaves the component alone. That deletes nothing.

        Without ``wait``, the tool need not confirm that it has stopped.
        """
        ...


@dataclass(frozen=True, slots=True)
class FoundObjects:
    """What the implementations of ``ToolObjects`` share."""

    site: Site
    obj: Manifest
    """The object that applies: the Application or the Kustomization."""

    @property
    def name(self) -> str:
        """The name of the tool's objects."""
        return text_at(self.obj, "metadata", "name")

    def while_pinned(self, *digests: str) -> frozenset[str]:
        """The digests that are not empty; none unless Lockflight has pinned the objects."""
        return frozenset(filter(None, digests)) if is_pinned(self.obj) else frozenset()


def marked(token: str, *more: str) -> dict[str, Any]:
    """The merge patch that sets the pin's annotation, and ``more`` annotations, to ``token``."""
    return {"metadata": {"annotations": dict.fromkeys((PIN_ANNOTATION, *more), token)}}


def is_pinned(obj: Manifest) -> bool:
    """Whether Lockflight has pinned the object and has not unpinned it since."""
    return annotation(obj, PIN_ANNOTATION) not in ("", NOT_PINNED)


def replacing(current: Any, wanted: Manifest) -> dict[str, Any]:
    """The merge patch after which a map has the keys of ``wanted`` and no others."""
    return {**dict.fromkeys(current if isinstance(current, Mapping) else ()), **wanted}


def one_line(*texts: object) -> str:
    """Join the messages of a tool into one short line for a status."""
    text = "; ".join(dict.fromkeys(" ".join(str(each).split()) for each in texts if each))
    return shortened(text, _MAX_MESSAGE)


def describe(kind: ToolKind, obj: Manifest) -> str:
    """Name the object for a message, such as "Application argocd/payments"."""
    return f"{kind.kind} {at(obj, 'metadata', 'namespace')}/{at(obj, 'metadata', 'name')}"


def for_cluster(site: Site, objects: Iterable[Manifest]) -> list[Manifest]:
    """Return the objects that deploy to the site's cluster, among those with the label of its namespace."""
    return [obj for obj in objects if text_at(obj, "metadata", "labels", TARGET_CLUSTER_LABEL) == site.cluster_label]


def consenting(site: Site, kind: ToolKind, objects: Sequence[Manifest]) -> Manifest | PlanProblem:
    """Return the one object whose consent annotation names this component, or else the problem and its fix."""
    objects = for_cluster(site, objects)
    found = [obj for obj in objects if annotation(obj, CONSENT_ANNOTATION) == site.consent]
    place, wanted = site.tool.namespace, f"{CONSENT_ANNOTATION}={site.consent}"
    if len(found) > 1:
        message = f"{kind.kind}s {_names(found)} in {place} all have the annotation {wanted}: keep it on one of them"
        return PlanProblem(reasons.TOOL_OBJECT_INVALID, message)
    if found and at(found[0], "metadata", "deletionTimestamp"):
        return PlanProblem(reasons.TOOL_OBJECT_MISSING, f"{describe(kind, found[0])} is being deleted: create it again")
    if found:
        return found[0]
    prefix = consent(site.stack, site.environment, "")
    if others := [obj for obj in objects if not annotation(obj, CONSENT_ANNOTATION).startswith(prefix)]:
        name = at(others[0], "metadata", "name") if len(others) == 1 else "NAME"
        resource = f"{kind.plural}.{kind.api_version.partition('/')[0]}"
        cause = f"{kind.kind} {_names(others)} in {place} has not consented to deploy {site.helm_release}"
        command = f"kubectl -n {place} annotate --overwrite {resource} {name} {wanted}"
        advice = Advice(PLATFORM_TEAM, f"annotate the {kind.kind}", command)
        return PlanProblem.advising(reasons.TOOL_OBJECT_WITHOUT_CONSENT, cause, advice)
    labels = " and ".join(f"the label {key}={value}" for key, value in site.tool.labels(site.namespace).items())
    where = f"{place} of cluster {site.tool.runs_in}" if site.tool.is_central else place
    message = (
        f"no {kind.kind} in {where} has {labels} and the annotation {wanted}: the platform team creates one as "
        "docs/deployers.md shows"
    )
    return PlanProblem(reasons.TOOL_OBJECT_MISSING, message)


def suspended(cause: str, command: str) -> PlanProblem:
    """The problem of an object that the tool skips until somebody runs ``command``."""
    return PlanProblem.advising(
        reasons.TOOL_SUSPENDED, cause, Advice(PLATFORM_TEAM, "find out why, and resume it", command)
    )


def unwanted_fields(kind: ToolKind, obj: Manifest, paths: Iterable[str], why: str) -> PlanProblem | None:
    """The problem if the object has any of these fields."""
    found = ", ".join(path for path in paths if at(obj, *path.split(".")))
    message = f"{describe(kind, obj)} has {found}, {why}: remove that"
    return PlanProblem(reasons.TOOL_OBJECT_INVALID, message) if found else None


def _names(objects: Iterable[Manifest]) -> str:
    return ", ".join(shown(sorted(str(at(obj, "metadata", "name")) for obj in objects), 6))
