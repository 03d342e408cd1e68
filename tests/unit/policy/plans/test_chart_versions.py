"""Versions of charts, which need not be semantic versions."""

from dataclasses import replace

import pytest
from pydantic import ValidationError

from lockflight.api.release import Chart
from lockflight.policy.plans.difference import VersionStep, compare_with_plan
from lockflight.policy.releases.versions import is_same_chart_version, parse_chart_version
from tests.unit.policy.catalog import part
from tests.unit.policy.plans.test_plan import whole


@pytest.mark.parametrize(
    ("version", "meaning"),
    [
        ("v1.4.0", "1.4.0"),
        ("2026.03.05", "2026.3.5"),
        ("1.2", "1.2.0"),
        ("v7", "7.0.0"),
        ("v1.2-rc.1+up.007", "1.2.0-rc.1+up.007"),
        ("0.0.0-" + "a" * 100, "0.0.0-" + "a" * 100),
    ],
)
def test_a_release_takes_every_version_that_helm_takes(version: str, meaning: str) -> None:
    assert Chart(oci="oci://registry.example/app", version=version).version == version
    assert str(parse_chart_version(version)) == meaning
    assert is_same_chart_version(version, meaning)


@pytest.mark.parametrize("version", ["latest", "V1.0.0", "1.2.3.4", "^1.2", "1.x", "--devel", "1.0.0\n"])
def test_ranges_and_names_are_no_versions(version: str) -> None:
    with pytest.raises(ValidationError):
        Chart(oci="oci://registry.example/app", version=version)


@pytest.mark.parametrize(("one", "other"), [("1.2", "1.2.9"), ("1.0.0+9", "1.0.0+10"), ("v1.0.0-rc.1", "1.0.0")])
def test_other_numbers_and_other_builds_are_other_versions(one: str, other: str) -> None:
    assert not is_same_chart_version(one, other)


@pytest.mark.parametrize(
    ("running", "planned", "steps"),
    [
        ("v1.4.0", "v1.4.1", [VersionStep.PATCH]),
        ("2026.09.05", "2026.10.01", [VersionStep.MINOR]),
        ("v2", "1.9", [VersionStep.DOWN]),
        ("v1.4.0", "1.4", []),
    ],
)
def test_approvers_see_how_large_the_step_is(running: str, planned: str, steps: list[VersionStep]) -> None:
    plan = replace(whole(), parts=(part(chart_version=planned),))
    difference = compare_with_plan([part(chart_version=running)], plan, before="1.0.0", after="1.0.1")
    assert [change.step for change in difference.charts] == steps
