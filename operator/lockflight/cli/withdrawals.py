"""Warns of evidence that still counts after a withdrawal, which takes back only what its author has said."""

from collections.abc import Sequence

from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App


def note_what_stands(app: App, release: Release, kind: str, findings: Sequence[str] = ()) -> None:
    """``release`` has the withdrawal already: that of the waivers of ``findings``, or else of a result of ``kind``."""
    # Every pipeline runs attest, and hardly any needs the rules for approvals.
    from lockflight.policy.approvals.evidence import vouched_for_by
    from lockflight.policy.scans.judgment import waived_by

    standing = {f"waiver of {name}": waived_by(release, name, app.now()) for name in findings}
    for what, people in (standing or {f"result for {kind}": vouched_for_by(release, kind)}).items():
        if people:
            stop = app.command(f"hold {release.metadata.name} --reason WHY")
            output.note(f"! this does not withdraw the {what} by {', '.join(people)}: to stop the release, run {stop}")
