"""Predicts whether the changes that a cluster's webhooks make to a pod would fail a deployment as drift.

The caller sends a Pod as a dry run. The verdict lists the settings that would accept what was added, such as the image
of an injected sidecar, and the changes that no setting accepts.
"""

from collections.abc import Collection
from dataclasses import dataclass

from lockflight.api.common import Manifest
from lockflight.api.profiles import PodAdditions
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.additions import describe_remedy, find_additions, setting_for
from lockflight.policy.targets.drift.facts import CONTAINERS, ref_of
from lockflight.policy.targets.drift.manifest_comparison import compare_with_manifests, without_token


@dataclass(frozen=True, slots=True)
class AdmissionVerdict:
    """What keeps a pod from being accepted after admission."""

    needed: PodAdditions
    """What ``spec.drift.additions`` of the Environment, or a profile, still has to name."""
    sidecars: tuple[str, ...] = ()
    """The images that ``entry.images.local`` still has to list."""
    refused: tuple[str, ...] = ()
    """The differences that no setting accepts."""

    @property
    def accepted(self) -> bool:
        """Whether no further setting is needed, and nothing is refused."""
        return not (self.needed.dump() or self.sidecars or self.refused)


def judge_admission(
    before: Manifest, after: Manifest, accepted: PodAdditions, images: Collection[str]
) -> AdmissionVerdict:
    """Compare a Pod as it was sent with the API server's answer, for example to a dry run.

    ``accepted`` and the sidecars with ``images`` are allowed already, and so is workload identity.
    """
    accepted = accepted.combined_with(WORKLOAD_IDENTITY)
    before = {"apiVersion": "v1", "kind": "Pod", **before}
    after = without_token(before, after)
    planned = {container["name"] for kind in CONTAINERS for container in before["spec"].get(kind) or ()}
    injected = [
        str(container["image"])
        for kind in CONTAINERS
        for container in after["spec"].get(kind) or ()
        if container["name"] not in planned
    ]
    # Pull secrets of pods are not compared, and a sidecar's own volumes are accepted with it.
    free = ("pull_secrets", "volumes", "token_volumes") if injected else ("pull_secrets",)
    missing = [
        each for each in find_additions(before, after) if each.setting not in free and not each.is_accepted_by(accepted)
    ]
    needed = setting_for(missing)
    left = compare_with_manifests(
        [before], {ref_of(before): after}, (), injected, additions=accepted.combined_with(needed)
    )
    return AdmissionVerdict(
        needed,
        tuple(image for image in dict.fromkeys(injected) if image not in images),
        tuple(". ".join(filter(None, (each.readable, describe_remedy(each.additions)))) for each in left),
    )
