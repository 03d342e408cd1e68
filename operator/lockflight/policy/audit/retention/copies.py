"""Decides when a change that is still in the cluster is copied to the archive, and under which path. See ADR 0398.

A change gets a copy once it has ended or been carried out, and another one whenever its state changes after that.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from hashlib import sha256
from typing import Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.audit.retention.archived import digest_of_path, release_folder
from lockflight.policy.audit.retention.descriptions import state_of
from lockflight.policy.changes.debts import open_debts

_CHANGES: Final = "_changes"
"""Beside the folders of the stack's releases, so that the same people can read it. No release can have this name."""
_TIME: Final = "%Y%m%dT%H%M%S%fZ"
_PATH: Final = re.compile(rf"/({_CHANGES}/[^/]+/([0-9]{{8}}T[0-9]{{12}}Z)-([0-9a-f]+))/[0-9a-f]{{64}}\.json\.gz$")


@dataclass(frozen=True, slots=True)
class Copy:
    """A file with a change, its release, and their promotions."""

    name: str
    """Takes the place of a release's name in the path."""
    digest: str
    made_at: datetime
    state: str


def needs_copy(change: ChangeRequest) -> bool:
    """Whether the change has ended, or has been carried out and only waits for what it owes."""
    phase = change.status.phase
    return phase is not None and (phase.ended or phase is ChangePhase.REVIEW or bool(open_debts(change)))


def deployment_records_of(change: ChangeRequest, release: Release | None) -> list[DeploymentRecord]:
    """Return the release's records of its deployments to the change's environments."""
    return [each for each in release.status.environments if each.name in change.spec.environments] if release else []


def state_of_copy(change: ChangeRequest, release: Release | None) -> str:
    """A digest of all that calls for another copy: a new state of the change, or a new outcome of its release."""
    outcomes = [
        (each.name, bool(each.replaced_at), bool(each.rolled_back_at))
        for each in deployment_records_of(change, release)
    ]
    return sha256(f"{change.metadata.uid} {state_of(change)} {outcomes}".encode()).hexdigest()[:16]


def copies_folder(stack: str, change: str) -> str:
    """The folder with all copies of the changes that have had this name."""
    return release_folder(stack, f"{_CHANGES}/{change}")


def copy_name(change: str, state: str, now: datetime) -> str:
    """The ``name`` of a new copy."""
    return f"{_CHANGES}/{change}/{now.astimezone(UTC):{_TIME}}-{state}"


def copies_among(paths: Iterable[str]) -> list[Copy]:
    """Oldest first, without other files. Raises ValueError for an impossible time."""
    return [
        Copy(found[1], digest_of_path(path), datetime.strptime(found[2], _TIME).replace(tzinfo=UTC), found[3])
        for path in sorted(paths)
        if (found := _PATH.search(path))
    ]
