"""The functions that read versions, ranges, and durations take whatever the CRDs accept."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise

import semver
from hypothesis import example, given
from hypothesis import strategies as st

from lockflight.api.canaries import CanaryState, CanaryStatus
from lockflight.api.common import MAX_DURATION, duration_field, parse_duration
from lockflight.api.environment import EnvironmentSpec
from lockflight.builders.manifests.chart import generate_chart
from lockflight.policy.plans.difference import VersionStep, running_version, version_step
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.canaries.following import with_progress
from lockflight.policy.promotions.canaries.progress import Progress
from lockflight.policy.releases.versions import in_version_range, parse_chart_version, parse_version, version_order
from tests.accepted import accepts, edges, fields_of, values
from tests.exploring import examples

VERSIONS, RANGES, CHART_VERSIONS = (
    values(schema) | st.sampled_from(edges(schema))
    for schema in (fields_of("Release")[path] for path in ("version", "requires.version", "chart.version"))
)
DURATION = fields_of("Environment")["soak"]
PAUSE = fields_of("Environment")["canary.resumeWithin"]


def test_a_number_with_leading_zeros_ranks_by_its_value():
    ascending = ["1.9.0", "2.0.0-9", "2.0.0-0439268", "2.0.0-rc.01", "2.0.0-rc.2", "2.0.0-rc.010", "2.0.0"]
    assert all(version_order(lower) < version_order(higher) for lower, higher in pairwise(ascending))
    assert version_order("2.0.0-rc.01") == version_order("2.0.0-rc.1")


@examples(100)
@given(VERSIONS, VERSIONS, RANGES)
def test_all_versions_are_ordered_and_recognized_where_they_run(one, other, allowed):
    first, second = version_order(one), version_order(other)
    assert [first < second, first == second, first > second].count(True) == 1
    assert (first < second) == (parse_version(one) < parse_version(other)) or parse_version(one) == parse_version(other)
    assert version_step(one, other) is not VersionStep.UNKNOWN
    assert in_version_range(one, allowed) == all(in_version_range(one, bound) for bound in allowed.split())
    assert running_version([Revision("app", 1, HelmStatus.DEPLOYED, version=one.replace("+", "_"))]) == one


@given(VERSIONS)
@example("2.0.0-0439268")
def test_the_chart_for_manifests_has_a_strict_version_as_helm_demands(version):
    assert semver.Version.parse(generate_chart("app", version, {"": []}).version) == parse_version(version)


@given(CHART_VERSIONS, CHART_VERSIONS)
def test_all_chart_versions_are_ordered(one, other):
    assert version_step(one, other, parse_chart_version) is not VersionStep.UNKNOWN


@examples(100)
@given(values(DURATION))
@example("9999d24h")
def test_every_duration_can_be_stored_again_and_never_gets_shorter(text):
    stored = duration_field(parse_duration(text))
    assert accepts(DURATION, stored)
    assert timedelta() <= parse_duration(stored) - parse_duration(text) < timedelta(weeks=1)


def test_what_is_too_long_is_stored_as_the_longest_duration():
    stored = duration_field(timedelta.max)
    assert (len(stored), parse_duration(stored)) == (DURATION["maxLength"], MAX_DURATION)


@given(values(PAUSE))
@example(edges(PAUSE)[-1])
def test_the_end_of_every_pause_of_a_canary_can_be_stored(text):
    now = datetime(2027, 1, 1, tzinfo=UTC)
    spec = EnvironmentSpec.model_validate(
        {"tier": "UAT", "target": {"namespace": "a"}, "canary": {"resumeWithin": text}}
    )
    canary = CanaryStatus(name="Rollout/web", component="app", state=CanaryState.PENDING, role="canary")
    paused = with_progress(canary, Progress(state=CanaryState.PAUSED, step=1), "", spec, timedelta(minutes=5), now)
    assert CanaryStatus.model_validate_json(paused.model_dump_json(by_alias=True)).due_by == now + parse_duration(text)
