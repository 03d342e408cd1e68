"""Warns of evidence that still counts after a withdrawal, which takes back only what its author has said."""

from collections.abc import Sequence

from lockflight.api.release import Release
from lockflight.cli.app import App
from lockflight.policy.releases.evidence import evidence_failed_by, vouched_for_by
from lockflight.policy.supply_chain.scans.judgment import waived_by
from lockflight.writers.notes import note


def note_standing_results(app: App, release: Release, kind: str) -> None:
    """Name those who still vouch for evidence of that type. ``release`` has the withdrawal already."""
    if not evidence_failed_by(release, kind):
        _note(app, release, f"result for {kind}", vouched_for_by(release, kind))


def note_standing_waivers(app: App, release: Release, findings: Sequence[str]) -> None:
    """Name those who still waive these findings. ``release`` has the withdrawal already."""
    for finding in findings:
        _note(app, release, f"waiver of {finding}", waived_by(release, finding, app.now()))


def _note(app: App, release: Release, what: str, people: Sequence[str]) -> None:
    if people:
        stop = app.command(f"hold {release.metadata.name} --reason WHY")
        note(f"! this does not withdraw the {what} by {', '.join(people)}: to stop the release, run {stop}")
