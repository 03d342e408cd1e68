"""Carries roles, sync windows, and labels over from an old AppProject, so that teams keep their view in Argo CD.

``lockflight adopt`` moves Applications to a new project. Of a role's rights, only reading, logs, and syncing come
along: a sync can only apply the artifact that Lockflight has set. The form of policies and windows is that of
argoproj/argo-cd: pkg/apis/application/v1alpha1/types.go.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.common import Manifest, grouped
from lockflight.api.schema import at
from lockflight.builders.adoption.origin import title
from lockflight.policy.targets.deployers.settings.patterns import Pattern, glob, regex
from lockflight.policy.targets.deployers.settings.rbac import policy_fields, policy_lines
from lockflight.policy.targets.deployers.settings.windows import window_applies

_RIGHTS: Final = {"get": ("applications", "get"), "logs": ("logs", "get"), "sync": ("applications", "sync")}
"""By their names in the values ``argoCD.projects``: resource and action in Argo CD's policies."""
_OWNERS_LABEL: Final = re.compile(
    r"app\.kubernetes\.io/(instance|managed-by)$"
    r"|(.+\.)?(argocd\.argoproj\.io|helm\.sh|fluxcd\.io|fluxcd\.controlplane\.io|lockflight\.dev)/"
)
"""With such a label, whoever delivers the old object would take the new one for its own."""
_ANNOTATIONS: Final = ("notifications.argoproj.io/", "link.argocd.argoproj.io/")
_WINDOW_SELECTORS: Final = ("applications", "namespaces", "clusters", "andOperator")


@dataclass(frozen=True, slots=True)
class _Policy:
    """A line ``p, SUBJECT, RESOURCE, ACTION, OBJECT, EFFECT``."""

    subject: str
    resource: str
    action: str
    obj: str
    effect: str


@dataclass(frozen=True, slots=True)
class OldProject:
    """The AppProject of adopted Applications."""

    project: Manifest
    applications: Sequence[Manifest]
    rbac: Mapping[str, str]
    """The data of the ConfigMap argocd-rbac-cm; empty if it cannot be read."""

    def entry(self) -> dict[str, Any]:
        """Return this project's entry for the value ``argoCD.projects`` of the stack's chart."""
        roles = {
            role["name"]: {"groups": groups, "allow": rights}
            for role in self._roles
            if (groups := self._groups(role)) and (rights := self._rights(_policies(role.get("policies") or ())))
        }
        windows = [
            {**{key: value for key, value in window.items() if key not in _WINDOW_SELECTORS}, "applications": ["*"]}
            for window in self.project["spec"].get("syncWindows") or ()
            if any(window_applies(window, application) for application in self.applications)
        ]
        entry = {**view_metadata(self.project), "roles": roles, "syncWindows": windows}
        return {key: value for key, value in entry.items() if value}

    def notes(self, new_project: str) -> Iterator[str]:
        """What comes along to the AppProject ``new_project``, and what does not."""
        entry, old = self.entry(), title(self.project)
        for role in self._roles:
            if note := self._role_note(role, entry.get("roles", {}).get(role["name"])):
                yield f"{old}: role {role['name']} {note}"
        if entry.get("syncWindows"):
            yield (
                f"{old}: its sync windows come along, and also hold back rollbacks unless they have manualSync. A "
                "FreezeWindow or a ReleaseCalendar does not"
            )
        if lines := list(self._global_lines(new_project)):
            yield (
                f"Argo CD's own RBAC names {old}. So that these people keep their view, add to policy.csv in "
                f"argocd-rbac-cm (or to spec.rbac.policy of the ArgoCD object): {'; '.join(lines)}"
            )

    @property
    def _roles(self) -> Sequence[Manifest]:
        return self.project["spec"].get("roles") or ()

    @property
    def _objects(self) -> list[str]:
        """The Applications, as policies name them."""
        project = self.project["metadata"]
        places = ((each["metadata"]["namespace"], each["metadata"]["name"]) for each in self.applications)
        return [
            f"{project['name']}/{name if namespace == project['namespace'] else f'{namespace}/{name}'}"
            for namespace, name in places
        ]

    def _groups(self, role: Manifest) -> list[str]:
        subject = f"proj:{self.project['metadata']['name']}:{role['name']}"
        lines = map(policy_fields, policy_lines(self.rbac))
        assigned = (fields[1] for fields in lines if fields[2:] == [subject] and fields[0] == "g")
        return list(dict.fromkeys((*(role.get("groups") or ()), *assigned)))

    def _rights(self, policies: Sequence[_Policy], objects: Sequence[str] = ()) -> list[str]:
        """Return the rights that hold for all ``objects``; by default for all Applications, as they share a project."""

        def allows(resource: str, action: str, obj: str) -> bool:
            return {each.effect for each in policies if self._decides(each, (resource, action, obj))} == {"allow"}

        objects = objects or self._objects
        return [name for name, right in _RIGHTS.items() if all(allows(*right, obj) for obj in objects)]

    def _pattern(self, text: str) -> Pattern:
        return regex(text) if self.rbac.get("policy.matchMode") == "regex" else glob(text)

    def _decides(self, policy: _Policy, request: Sequence[str]) -> bool:
        """Whether a policy applies to a request. A pattern that is not understood denies all, and allows nothing."""
        matches = Pattern.matches if policy.effect == "allow" else Pattern.may_match
        return all(map(matches, map(self._pattern, (policy.resource, policy.action, policy.obj)), request, strict=True))

    def _role_note(self, role: Manifest, carried: Manifest | None) -> str:
        """Say which rights a role keeps and loses; empty if it has nothing to do with the Applications."""
        granted = dict.fromkeys(
            (policy.resource, policy.action)
            for policy in _policies(role.get("policies") or ())
            if policy.effect == "allow" and any(self._pattern(policy.obj).may_match(obj) for obj in self._objects)
        )
        if not granted:
            return ""
        if carried is None:
            return (
                "is left out, because it has no groups, or may not read, sync, or see the logs of all that is adopted"
            )
        others = ", ".join(" ".join(right) for right in granted if right not in _RIGHTS.values())
        lost = f", but nothing else of {others}, which could go around the gates" if others else ""
        tokens = ". Its tokens are not valid in the new project" if role.get("jwtTokens") else ""
        return f"keeps {', '.join(carried['allow'])}{lost}{tokens}"

    def _global_lines(self, new_project: str) -> Iterator[str]:
        by_subject = grouped(_policies(policy_lines(self.rbac)), lambda each: each.subject)
        for subject, policies in by_subject.items():
            kept = self._rights(policies, [f"{new_project}/any"])
            written = f'"{subject}"' if "," in subject else subject
            for right in self._rights(policies):
                if right not in kept:
                    yield f"p, {written}, {', '.join(_RIGHTS[right])}, {new_project}/*, allow"


def view_metadata(obj: Manifest) -> dict[str, dict[str, str]]:
    """The labels by which people and global projects select an object, and its notifications and links."""
    labels, annotations = (at(obj, "metadata", field) or {} for field in ("labels", "annotations"))
    return {
        "labels": {key: value for key, value in labels.items() if not _OWNERS_LABEL.match(key)},
        "annotations": {key: value for key, value in annotations.items() if key.startswith(_ANNOTATIONS)},
    }


def _policies(texts: Iterable[str]) -> list[_Policy]:
    lines = (policy_fields(line) for text in texts for line in text.split("\n"))
    return [_Policy(*fields[1:]) for fields in lines if len(fields) == 6 and fields[0] == "p"]
