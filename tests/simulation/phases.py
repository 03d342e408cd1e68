"""In which phases an action finds the promotions and changes that it concerns."""

from collections.abc import Mapping
from typing import Any

from tests.simulation.stage import Manifest, Stage

INTERRUPTIBLE = ("Deploying", "Verifying", "AwaitingVerification")
"""Phases that are usually over before the next step, unless that step asks to fall within them."""
_OF_PROMOTIONS = ("Waiting", "OnHold", *INTERRUPTIBLE, "AwaitingSignOff")
_OF_CHANGES = ("Assess", "Authorize", "Scheduled", "Implement", "Review")
PHASES = (*_OF_PROMOTIONS, "Watching", *_OF_CHANGES)


def phases_met(stage: Stage, actions: Any, arguments: Mapping[str, Any]) -> set[str]:
    """Those of the release that the step is about, or else of all releases."""
    objects, release = [*stage.all("Promotion"), *stage.all("ChangeRequest")], actions.release_in(arguments)
    statuses = [each.get("status", {}) for each in objects if release in (None, _release_of(each))]
    phases = {"Watching" if each.get("watch", {}).get("state") == "Running" else each.get("phase") for each in statuses}
    return phases & {*PHASES}


def _release_of(manifest: Manifest) -> str | None:
    spec = manifest["spec"]
    return (spec.get("releaseRef") or next(iter(spec.get("releases", ())), {})).get("name")
