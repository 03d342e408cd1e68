"""Compares the chart of an adopted release with what already runs. See docs/starting-point.md."""

import glob
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.common import Manifest
from lockflight.api.release import WITHHELD, Release
from lockflight.policy.plans.approved_objects import ApprovedObjects, identity_of
from lockflight.policy.plans.difference import PlanDifference, VersionChange, VersionStep
from lockflight.policy.plans.hooks import hook_events
from lockflight.policy.plans.stand_ins import scalars
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.plan import PlanProblem

_WITHHELD_IN_BASE64: Final = tuple(b64encode(WITHHELD[start : start + 24].encode()).decode() for start in range(3))
"""Base64 encodes three bytes at a time, so a longer text with the placeholder contains one of these."""
_FLUX_LABELS: Final = "helm.toolkit.fluxcd.io/"
"""Flux adds these to what a chart renders."""
_DEPLOYMENT_EVENTS: Final = frozenset({"pre-install", "post-install", "pre-upgrade", "post-upgrade"})


def adopted_elsewhere(release: Release, environment: str) -> PlanProblem | None:
    """Why a release cannot enter an environment, if it describes what runs in another one."""
    if release.spec.adopts in (None, environment):
        return None
    command = create_release_command(release.metadata.namespace, release.spec.application)
    message = (
        f"{release.metadata.name} only describes what runs in {release.spec.adopts}, and was not tested: for "
        f"{environment}, create a release with {command}"
    )
    return PlanProblem(reasons.ADOPTED_ELSEWHERE, message, final=True)


def withheld_secret(release: Release, component: str, values: Mapping[str, Any]) -> PlanProblem | None:
    """Why values that were copied from an adopted release cannot be deployed: their password would be a known one."""
    if release.spec.adopts is not None or not _has_placeholder(values):
        return None
    message = (
        f"the values of component {component} contain {WITHHELD}, which stands for a secret of an adopted release: "
        "set the real value in a Secret that spec.valuesFrom of the environment names, or create a version without it"
    )
    return PlanProblem(reasons.SECRET_WITHHELD, message)


def withholds_secrets(release: Release) -> bool:
    """Whether it is an adopted release whose Helm revisions have secrets that it lacks."""
    return release.spec.adopts is not None and _has_placeholder(release.spec.dump())


def _has_placeholder(values: Mapping[str, Any]) -> bool:
    return any(WITHHELD in str(each) for each in scalars(values))


def verified_or_adopted(release: Release) -> str:
    """The word for a release that has arrived in an environment. An adopted one was never tested."""
    return "adopted" if release.spec.adopts else "verified"


def nothing_changes(release: Release) -> PlanDifference:
    """What an adoption changes."""
    return PlanDifference(VersionChange("", release.spec.version, release.spec.version, VersionStep.SAME))


def difference_from_record(
    renderings: Iterable[ApprovedObjects], recorded: Sequence[Manifest], namespace: str, revision: int
) -> str | None:
    """How a revision in Helm's storage differs from the first rendering of a chart; None if it equals any of them."""
    differences = [_difference(each, recorded, namespace, revision) for each in renderings]
    return differences[0] if all(differences) else None


def _difference(rendering: ApprovedObjects, recorded: Sequence[Manifest], namespace: str, revision: int) -> str | None:
    by_identity = {identity_of(obj): obj for obj in recorded}
    planned, again = (
        [_without_flux_labels(_filled(obj, obj, by_identity.get(identity_of(obj)))) for obj in objects]
        for objects in (rendering.planned, rendering.planned_again)
    )
    if not any(map(is_spent_hook, planned)):
        # What post-renderers have patched is adopted as plain manifests, without the chart's hooks.
        recorded = [obj for obj in recorded if not is_spent_hook(obj)]
    known = set(map(identity_of, planned))
    # A release of plain manifests has no Secrets.
    compared = (_without_flux_labels(obj) for obj in recorded if obj["kind"] != "Secret" or identity_of(obj) in known)
    return replace(rendering, planned=planned, planned_again=again).find_difference(compared, namespace, revision)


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
    """``planned`` with the text of ``actual`` where the release cannot know it. It has to know its images."""
    if all(isinstance(each, Mapping) for each in (planned, again, actual)):
        return {name: _filled(value, again.get(name), actual.get(name), name) for name, value in planned.items()}
    if all(isinstance(each, list) and len(each) == len(planned) for each in (planned, again, actual)):
        return [_filled(*items) for items in zip(planned, again, actual, strict=True)]
    if not isinstance(planned, str) or not isinstance(actual, str) or key == "image":
        return planned
    is_unknown = planned != again or key.startswith("checksum/") or any(each in planned for each in _WITHHELD_IN_BASE64)
    differs_only_in_secrets = WITHHELD in planned and fnmatchcase(actual, glob.escape(planned).replace(WITHHELD, "*"))
    return actual if is_unknown or differs_only_in_secrets else planned


def _without_flux_labels(obj: Manifest) -> Manifest:
    metadata = obj.get("metadata") or {}
    labels = {key: value for key, value in (metadata.get("labels") or {}).items() if not key.startswith(_FLUX_LABELS)}
    return {**obj, "metadata": {**metadata, "labels": labels}}
