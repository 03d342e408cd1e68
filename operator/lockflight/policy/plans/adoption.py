"""Compares the chart of an adopted release with what already runs. See docs/adopt.md.

An adoption brings a running application under Lockflight, and applies nothing: even an upgrade with equal manifests
would run hooks and generate passwords again. It has a Release of its own, so that no digest is adopted in one
environment and tested in another. That Release has placeholders for secrets, which are "withheld".
"""

import glob
import re
from base64 import b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.common import Manifest
from lockflight.api.release import WITHHELD, Release
from lockflight.policy.plans.approved_objects import ApprovedObjects, identity_of
from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.difference import PlanDifference, VersionChange, VersionStep
from lockflight.policy.plans.hooks import (
    SKIP,
    argo_phases,
    as_helm_hook,
    hook_events,
    is_hook,
    title_of,
    with_helm_hooks,
)
from lockflight.policy.plans.images import images_of
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.plans.values.secrecy import has_stored_mask
from lockflight.policy.plans.values.stand_ins import scalars
from lockflight.policy.promotions.status_text import join_names

_WITHHELD_IN_BASE64: Final = tuple(b64encode(WITHHELD[start : start + 24].encode()).decode() for start in range(3))
"""Base64 encodes three bytes at a time, so a longer text with the placeholder contains one of these."""
_FLUX_LABELS: Final = "helm.toolkit.fluxcd.io/"
"""Flux adds these to what a chart renders."""
_DEPLOYMENT_EVENTS: Final = frozenset({"pre-install", "post-install", "pre-upgrade", "post-upgrade"})
_AUTOSCALERS: Final = ("HorizontalPodAutoscaler", "ScaledObject")
_ROLLBACK: Final = re.compile(r"Rollback to ([0-9]{1,9})")
"""Only Helm's description says which revision a rollback has copied."""


@dataclass(frozen=True, slots=True, repr=False)
class Mismatch:
    """How Helm's record differs from what a chart renders."""

    summary: str
    """A description of the difference that quotes no values."""
    obj: Manifest | None = None
    """The recorded object, if one of its fields differs."""
    rendered: Any = None
    running: Any = None

    def __str__(self) -> str:
        """With numbers, booleans, and images only, because other values may be secret."""
        values, is_image = (self.rendered, self.running), self.running in images_of(self.obj or {})
        if is_image or all(isinstance(each, int | float) for each in values):
            return self.with_values(*map(str, values))
        return self.summary

    def with_values(self, rendered: str, running: str) -> str:
        """Return the description with both values, for a reader who may see them."""
        return f"{self.summary}: the chart renders {rendered}, but {running} runs"


def adopted_elsewhere(release: Release, environment: str) -> PlanProblem | None:
    """Why a release cannot enter an environment, if it describes what runs in another one."""
    if release.spec.adopts in (None, environment):
        return None
    message = (
        f"{release.metadata.name} only describes what runs in {release.spec.adopts}, and was not tested: for "
        f"{environment}, create an ordinary release"
    )
    return PlanProblem(reasons.ADOPTED_ELSEWHERE, message, final=True)


def withheld_secret(release: Release, component: str, values: Mapping[str, Any]) -> PlanProblem | None:
    """Why values from a record or from an adopted release cannot be deployed: their password would be a known one."""
    if has_stored_mask(values):
        message = (
            f"the values of component {component} contain {WITHHELD}, because they were copied from an audit record or "
            "from the archive, which keep no secrets: set the real value, preferably in a Secret that valuesFrom names"
        )
        return PlanProblem(reasons.SECRET_WITHHELD, message)
    if release.spec.adopts is not None or not _has_placeholder(values):
        return None
    message = (
        f"the values of component {component} contain {WITHHELD}, which stands for a secret of an adopted release: "
        f"set the real value in a Secret that spec.applications.{release.spec.application}.valuesFrom of the "
        "environment names, or create a version without it"
    )
    return PlanProblem(reasons.SECRET_WITHHELD, message)


def withholds_secrets(release: Release) -> bool:
    """Whether the release is an adopted one that has placeholders for secrets in its Helm revisions."""
    return release.spec.adopts is not None and _has_placeholder(release.spec.dump())


def _has_placeholder(values: Mapping[str, Any]) -> bool:
    return any(WITHHELD in str(each) for each in scalars(values))


def verified_or_adopted(release: Release) -> str:
    """The word for a release that has arrived in an environment. An adopted one was never tested."""
    return "adopted" if release.spec.adopts else "verified"


def nothing_changes(release: Release) -> PlanDifference:
    """What an adoption changes."""
    return PlanDifference(VersionChange("", release.spec.version, release.spec.version, VersionStep.SAME))


def rendered_as(revision: int, description: str) -> int:
    """What ``.Release.Revision`` was for the objects of a revision. A rollback only copies them."""
    found = _ROLLBACK.fullmatch(description)
    return int(found[1]) if found else revision


def find_mismatch(
    renderings: Iterable[ApprovedObjects], recorded: Sequence[Manifest], namespace: str, revision: int
) -> Mismatch | None:
    """How a revision in Helm's storage differs from the first rendering of a chart; None if it equals any of them.

    Both have their hooks. ``revision`` is the result of ``rendered_as``.
    """
    found = []
    for rendering in renderings:
        if (mismatch := _mismatch(rendering, with_helm_hooks(recorded), namespace, revision)) is None:
            return None
        found.append(mismatch)
    return found[0]


def _mismatch(
    rendering: ApprovedObjects, recorded: Sequence[Manifest], namespace: str, revision: int
) -> Mismatch | None:
    by_identity = {identity_of(obj): obj for obj in recorded}
    planned, again = (
        [_without_flux_labels(_filled(obj, obj, by_identity.get(identity_of(obj)))) for obj in with_helm_hooks(objects)]
        for objects in (rendering.planned, rendering.planned_again)
    )
    if not any(map(is_spent_hook, planned)):
        # What post-renderers have patched is adopted as plain manifests, without the chart's hooks.
        recorded = [obj for obj in recorded if not is_spent_hook(obj)]
    known = set(map(identity_of, planned))
    # A release of plain manifests has no Secrets.
    compared = [_without_flux_labels(obj) for obj in recorded if obj["kind"] != "Secret" or identity_of(obj) in known]
    approved = replace(rendering, planned=planned, planned_again=again)
    if (difference := approved.find_difference(compared, namespace, revision)) is None:
        return next(_other_replicas(planned, compared), None)
    for obj, field, rendered, running in approved.differing_fields(compared, revision):
        return Mismatch(f"{title_of(obj)} differs in {field}", obj, rendered, running)
    lasting = (obj for obj in planned if not is_hook(obj) and not is_definition(obj))
    on_one_side = {
        "the chart does not render": [title_of(obj) for obj in compared if identity_of(obj) not in known],
        "only the chart has": [title_of(obj) for obj in lasting if identity_of(obj) not in by_identity],
    }
    summary = ", and ".join(f"{side} {join_names(names, 3)}" for side, names in on_one_side.items() if names)
    return Mismatch(summary or str(difference))


def _other_replicas(planned: Sequence[Manifest], recorded: Sequence[Manifest]) -> Iterator[Mismatch]:
    """Yield the workloads that run other replicas than the chart's, unless there is an autoscaler."""
    if any(obj["kind"] in _AUTOSCALERS for obj in recorded):
        return
    workloads = (obj for obj in planned if obj["kind"] in ("Deployment", "StatefulSet"))
    counts = {_place(obj): (obj.get("spec") or {}).get("replicas") for obj in workloads}
    for obj in (obj for obj in recorded if _place(obj) in counts):
        if (rendered := counts[_place(obj)]) != (running := (obj.get("spec") or {}).get("replicas")):
            yield Mismatch(f"{title_of(obj)} differs in spec.replicas", obj, rendered, running)


def _place(obj: Manifest) -> tuple[str, ...]:
    return (*identity_of(obj), str(obj["metadata"].get("namespace") or ""))


def lost_hooks(objects: Iterable[Manifest]) -> str | None:
    """Why Helm cannot follow Argo CD as the deployer of a chart with these objects; None if it can."""
    hooks = [obj for obj in objects if not is_hook(obj) and set(argo_phases(obj)) - {SKIP}]
    if not hooks:
        return None
    first = as_helm_hook(hooks[0])["metadata"]["annotations"]
    lacking = ", ".join(f'{key}: "{value}"' for key, value in first.items() if key.startswith("helm.sh/hook"))
    remedy = f"add the annotations {lacking} to {title_of(hooks[0])}" if lacking else f"remove {title_of(hooks[0])}"
    return (
        f"only Argo CD runs {join_names(map(title_of, hooks), 5)} as a hook, and Helm would apply that with all other "
        f"objects: {remedy} in the chart, sync it, and draft the release again. Or keep Argo CD as the deployer"
    )


def is_spent_hook(obj: Manifest) -> bool:
    """Whether it is a hook that no rollback, test, or removal of its revision runs."""
    events = hook_events(obj)
    return bool(events) and _DEPLOYMENT_EVENTS.issuperset(events)


def with_live_secrets(planned: Manifest, again: Manifest, live: Manifest) -> Manifest:
    """A planned object with the secret and random values of the live one. ``again`` is its second rendering."""
    filled = dict(_filled(planned, again, live))
    if planned["kind"] == "Secret":
        data = live.get("data") or {}
        keys = {**(filled.pop("data", None) or {}), **(filled.pop("stringData", None) or {})}
        filled["data"] = {key: data[key] for key in keys if key in data}
    return filled


def _filled(planned: Any, again: Any, actual: Any, key: str = "") -> Any:
    """Return ``planned`` with the texts of ``actual`` in place of secret and random ones.

    Images are never filled in.
    """
    if all(isinstance(each, Mapping) for each in (planned, again, actual)):
        return {name: _filled(value, again.get(name), actual.get(name), name) for name, value in planned.items()}
    if all(isinstance(each, list) and len(each) == len(planned) for each in (planned, again, actual)):
        return [_filled(*items) for items in zip(planned, again, actual, strict=True)]
    if not isinstance(planned, str) or not isinstance(actual, str) or key == "image":
        return planned
    is_unknown = planned != again or key.startswith("checksum/") or any(each in planned for each in _WITHHELD_IN_BASE64)
    differs_only_in_secrets = WITHHELD in planned and fnmatchcase(actual, glob.escape(planned).replace(WITHHELD, "*"))
    # Helm 3 trims each document, and with it a block of text at its end.
    is_trimmed = planned.rstrip() == actual.rstrip() and "\n" in planned
    return actual if is_unknown or differs_only_in_secrets or is_trimmed else planned


def _without_flux_labels(obj: Manifest) -> Manifest:
    metadata = obj.get("metadata") or {}
    labels = {key: value for key, value in (metadata.get("labels") or {}).items() if not key.startswith(_FLUX_LABELS)}
    return {**obj, "metadata": {**metadata, "labels": labels}}
