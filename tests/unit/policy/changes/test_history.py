"""The few promotions that ApplicationHistory selects lead to the same decisions as all of them."""

from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.history.passed_environments import updated_deployment_records
from lockflight.policy.promotions.automatic import higher_version_promoted, higher_version_was_deployed
from lockflight.policy.releases.relevant_builds import ApplicationHistory
from tests.exploring import examples
from tests.unit.policy.builders import FIVE, NOW, deployment_record, hours, promotion, release

ENVIRONMENTS = {environment.metadata.name: environment for environment in FIVE}
UIDS = {name: environment.metadata.uid for name, environment in ENVIRONMENTS.items()}
VERSIONS, PLACES = ("1.9.0", "1.10.0", "2.0.0"), ("uat", "production")
PHASES = (Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF, Phase.ROLLED_BACK, Phase.FAILED, Phase.DEPLOYING, Phase.WAITING)


def attempt(number: int, version: str, environment: str, phase: Phase) -> Promotion:
    at = NOW + hours(number) if phase is not Phase.WAITING else None
    return promotion(
        f"attempt-{number}",
        release_name=f"payments-{version}",
        to=environment,
        phase=phase,
        started=at,
        deployed=at,
        verified=at if phase in (Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF) else None,
        finished=at if phase.final else None,
    )


def decisions(own: Release, promotions: tuple[Promotion, ...], releases: tuple[Release, ...]) -> object:
    into = {name: [p for p in promotions if p.spec.environment_ref.name == name] for name in PLACES}
    return (
        updated_deployment_records(own.status.environments, own, promotions, ENVIRONMENTS, NOW),
        [higher_version_promoted(own, into[name], releases) for name in PLACES],
        [higher_version_was_deployed(own, name, UIDS, releases) for name in PLACES],
    )


@examples(150)
@given(
    attempts=st.lists(st.tuples(*map(st.sampled_from, (VERSIONS, PLACES, PHASES))), min_size=4, max_size=16),
    proofs=st.tuples(*[st.sampled_from([None, {}, {"running_since": None}, {"environment_uid": "deleted"}])] * 3),
)
def test_the_selection_decides_like_the_complete_history(
    attempts: list[tuple[str, str, Phase]], proofs: tuple[dict[str, object] | None, ...]
) -> None:
    promotions = tuple(attempt(number, *row) for number, row in enumerate(attempts))
    releases = tuple(
        release(version, passed=[] if proof is None else [deployment_record("uat", f"payments-{version}", **proof)])
        for version, proof in zip(VERSIONS, proofs, strict=True)
    )
    history = ApplicationHistory(reversed(promotions), {each.metadata.name: each for each in releases})
    for own in releases:
        selected = decisions(own, history.promotions_for(own), history.highest_releases)
        assert selected == decisions(own, promotions, releases)


def test_an_old_release_needs_only_its_own_promotion_the_next_and_the_highest() -> None:
    releases = {f"payments-1.{number}.0": release(f"1.{number}.0", passed=[]) for number in range(100)}
    history = ApplicationHistory((attempt(n, f"1.{n}.0", "uat", Phase.SUCCEEDED) for n in range(100)), releases)
    selected = history.promotions_for(releases["payments-1.7.0"])
    assert {each.metadata.name for each in selected} == {"attempt-7", "attempt-8", "attempt-99"}
