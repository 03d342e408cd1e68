"""Puts parts of a status into words, such as "1.2.0, 1.1.0 (since 1.0.0)", for the operator and for commands."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Final

from lockflight.api.analysis import Analysis
from lockflight.api.canaries import CanaryState, CanaryStatus
from lockflight.api.coverage import Coverage
from lockflight.api.running import RunningComponent
from lockflight.policy.releases.services import describe_absence

if TYPE_CHECKING:
    from lockflight.api.environment import TargetStatus
    from lockflight.api.release import DeploymentRecord

_WITHOUT_REFERENCE: Final = {
    "First": " (a first deployment has nothing to compare with)",
    "Missing": " (there is no value from before the deployment)",
    "Zero": " (0 before the deployment, which needs a tolerance to compare with)",
}


def is_in_stack(environment: str, stack: str | None) -> bool:
    """Whether an environment in a status is of that stack. Those of a bulk change have their stack before them."""
    return stack is None or environment.rpartition("/")[0] in ("", stack)


def no_tests_in(verifications: Sequence[str] | None) -> str:
    """What is said in place of "verified" if these verifications ran nothing; empty if there are none."""
    return f"no tests in {', '.join(verifications)}" if verifications else ""


def when_verified(proof: DeploymentRecord | TargetStatus) -> datetime | str | None:
    """The time of its verification, or what is said in its place if no check ran."""
    return no_tests_in(proof.no_tests) or ("no test passed" if proof.unchecked else proof.verified_at)


def describe_bought(charts: Sequence[str]) -> str:
    """What is said of a release that has the rules for bought software."""
    return f"from {', '.join(charts)}; the baseline exempts it from our branches, tags, and tests"


def describe_missing_check(deployment_record: DeploymentRecord) -> str:
    """Why a release has not passed an environment of tier SystemTest, although nothing has failed there."""
    why = no_tests_in(deployment_record.no_tests)
    return f"it does not pass {deployment_record.name}, because no check ran there ({why})"


def ways_to_a_check(environment: str) -> str:
    """Say how a release can get a check that runs in the environment."""
    return (
        "release a version whose chart has a Helm test, or add a Job or an external check to spec.exit.verification "
        f"of {environment} and promote it there again"
    )


def describe_missing_soak(environment: str, soak: str | None) -> str:
    """What is said where the rules ask for a soak that cannot take place."""
    return f"nothing soaks, although the rules ask for {soak}: no environment comes before {environment}"


def join_names(names: Iterable[str], limit: int = 12) -> str:
    """The first ``limit`` names without duplicates, and how many more there are."""
    unique = list(dict.fromkeys(names))
    unlisted = f" and {len(unique) - limit} more" if len(unique) > limit else ""
    return ", ".join(unique[:limit]) + unlisted


def describe_analysis(analysis: Analysis) -> str:
    """Its name, its cluster, and its message."""
    return f"{analysis.name}{f' in {analysis.cluster}' if analysis.cluster else ''}: {analysis.message}"


def describe_limits(analysis: Analysis) -> str:
    """The healthy values, such as ``at most 0.01``."""
    parts = [f"{words} {limit}" for words, limit in (("at least", analysis.min), ("at most", analysis.max)) if limit]
    text, reference = " and ".join(parts), analysis.reference
    if reference is not None and reference.state == "Measured":
        return f"{text} ({reference.value} before the deployment)"
    return text + (_WITHOUT_REFERENCE.get(reference.state, "") if reference else "")


def describe_versions(covers: Coverage) -> str:
    """Such as ``1.2.0, 1.1.0 (since 1.0.0)``."""
    shown, more = covers.versions[:10], len(covers.versions[10:]) + covers.more_versions
    # A version that runs in one place is still brought to another that is further behind.
    bases = [version for version in covers.since if version not in covers.versions] or covers.since
    before = describe_absence(covers.absence) if covers.absence else "nothing ran there before"
    since = f"since {', '.join(bases)}" if bases else before
    return f"{', '.join(shown)}{f' and {more} more' if more else ''} ({since})"


def describe_components(components: Sequence[RunningComponent]) -> str:
    """The version of each component, with its plan if only their values tell them apart."""
    names_plans = len({each.version for each in components}) == 1 < len({each.plan for each in components})
    return ", ".join(
        f"{each.helm_release} {_version_of(each)}" + f" of plan {each.plan[:12]}" * names_plans for each in components
    )


def _version_of(component: RunningComponent) -> str:
    return f"{' and '.join(component.live_versions)} (incomplete)" if component.live_versions else component.version


def describe_canary(canary: CanaryStatus) -> str:
    """Where a canary is, on one line."""
    skipped = "analysis skipped" if canary.skipped else ""
    skipped = f"analysis skipped by {canary.skipped_by}" if canary.skipped_by else skipped
    position = "" if canary.state is CanaryState.COMPLETED else canary.position
    return "; ".join(filter(None, (position, skipped, canary.message)))
