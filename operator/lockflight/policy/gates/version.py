"""Gate Version: the version is not lower than what runs here, and includes the hotfixes that production runs."""

from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.release import ReleaseType
from lockflight.policy.changes.hotfix import contains_hotfix, hotfix_origin, hotfix_status, wrong_base
from lockflight.policy.environments.running import TargetHistory
from lockflight.policy.snapshot import GateInput, needs_release_and_environment
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.plan import HelmStatus, short_digest, version_label
from lockflight.policy.terms.verdicts import Verdict, denied, passed, waiting
from lockflight.policy.terms.versions import version_order


@needs_release_and_environment
def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/version.md."""
    deployed = [r for r in inputs.snapshot.revisions if r.status is HelmStatus.DEPLOYED]
    running = {r.version.replace("_", "+") for r in deployed if r.version}
    irreversible = TargetHistory.of(inputs.snapshot).irreversible_versions()
    try:
        highest = max((*running, *irreversible), key=version_order, default=None)
    except ValueError as error:
        return waiting(reasons.CANNOT_EVALUATE, f"the version that runs in {inputs.effective.name} is invalid: {error}")
    wrong_base = _wrong_base(inputs)
    if wrong_base is not None:
        return wrong_base
    if highest is not None and version_order(inputs.release.spec.version) < version_order(highest):
        if (hotfix := _hotfix_under_test(inputs, highest, now)) is not None:
            return hotfix
        if highest in running:
            return _downgrade(inputs, highest)
        return _crosses_irreversible(inputs, highest, is_certain=irreversible[highest])
    if not running:
        return passed("Lockflight has not deployed this application here yet")
    return _missing_hotfix(inputs) or passed(f"{max(running, key=version_order)} runs here")


def _downgrade(inputs: GateInput, highest: str) -> Verdict:
    return denied(
        reasons.DOWNGRADE,
        f"version {inputs.release.spec.version} is lower than {highest}, which runs in {inputs.effective.name}: "
        f"to go back, run lockflight -n {inputs.snapshot.stack} promote {inputs.release.metadata.name} --env "
        f"{inputs.effective.name} --rollback",
    )


def _crosses_irreversible(inputs: GateInput, started: str, *, is_certain: bool) -> Verdict:
    """A migration that has failed, or is under way, may have got anywhere, so older code must not meet it."""
    version, environment = inputs.release.spec.version, inputs.effective.name
    problem = f"version {version} is lower than {started}, which was started in {environment}"
    advice = f"deploy a version that is higher than {started}"
    if is_certain:
        return denied(reasons.DOWNGRADE, f"{problem} and cannot be rolled back (reversible: false): {advice}")
    return waiting(
        reasons.CANNOT_EVALUATE,
        f"{problem} and was deleted, so it is not known whether it can be rolled back: create it again as it was, or "
        f"{advice}",
    )


def _hotfix_under_test(inputs: GateInput, highest: str, now: datetime) -> Verdict | None:
    """Below production, a hotfix may replace a higher version while it is tested. None for any other release."""
    status = hotfix_status(inputs.snapshot, now) if inputs.effective.spec.tier is not Tier.PRODUCTION else None
    if status is None:
        return None
    if status.counts:
        return passed(f"a hotfix may replace {highest}, which runs here: {status.reason}", retry_at=status.until)
    return waiting(
        reasons.NOT_A_HOTFIX,
        f"only a confirmed hotfix may replace {highest}, the higher version that runs here: {status.reason}",
    )


def _wrong_base(inputs: GateInput) -> Verdict | None:
    """Return a verdict if a hotfix for production is not based on what runs there."""
    spec = inputs.release.spec
    if spec.type is not ReleaseType.HOTFIX or inputs.effective.spec.tier is not Tier.PRODUCTION:
        return None
    if spec.based_on is None or spec.based_on.name not in inputs.snapshot.releases_by_name:
        name = spec.based_on.name if spec.based_on else "?"
        return waiting(
            reasons.BASE_MISSING,
            f"spec.basedOn: release {name} does not exist in {inputs.snapshot.stack}: create it, or build a new "
            "version of the hotfix",
        )
    problem = wrong_base(inputs.snapshot)
    return denied(reasons.BASE_NOT_RUNNING, problem) if problem is not None else None


def _missing_hotfix(inputs: GateInput) -> Verdict | None:
    """Return a verdict if production runs a hotfix that this release does not include."""
    if inputs.effective.spec.tier is not Tier.PRODUCTION:
        return None
    releases = inputs.snapshot.releases_by_name
    # Several releases can have the same content, and any of them can be the hotfix.
    origins = [
        (version_label(r.spec.version), short_digest(r.status.digest or ""), hotfix_origin(r, releases))
        for r in inputs.snapshot.running_releases
    ]
    for running in inputs.snapshot.revisions:
        if running.status is not HelmStatus.DEPLOYED or not running.version:
            continue
        hotfixes = [
            hotfix
            for version, digest, hotfix in origins
            if (version, digest) == (running.version, running.release_digest)
        ]
        if not hotfixes:
            version = running.version.replace("_", "+")
            return waiting(
                reasons.CANNOT_EVALUATE,
                f"the Release of version {version}, which runs here, was deleted, so it is not known whether it is a "
                "hotfix: create it again",
            )
        missing = [
            hotfix
            for hotfix in hotfixes
            if hotfix is not None and not contains_hotfix(inputs.release, hotfix.metadata.name, releases)
        ]
        if missing:
            name = missing[0].metadata.name
            return denied(
                reasons.HOTFIX_NOT_INCLUDED,
                f"{inputs.effective.name} runs hotfix {name}, which {inputs.release.metadata.name} does not include: "
                f"merge it, then create a new version with "
                f"{create_release_command(inputs.snapshot.stack, inputs.release.spec.application)} "
                f"--includes {name}",
            )
    return None
