"""Ranges of versions."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from lockflight.api.release import Requirement
from lockflight.policy.releases.versions import in_version_range, parse_version

IN = (
    ("1.2.0", ">=1.2 <2"),
    ("1.9.9", ">=1.2 <2"),
    ("1.2.9", "=1.2"),
    ("1.2.9", "1.2"),
    ("1.2.9", "<=1.2"),
    ("1.3.0", ">1.2"),
    ("1.3.0-rc.1", ">=1.2 <2"),
    ("1.2.0-rc.2", ">=1.2.0-rc.1"),
    ("1.2.3", "=1.2.3"),
    ("1.2.3+cfg.4", "=1.2.3"),
    ("0.0.1", "<1"),
)
OUT = (
    ("1.1.9", ">=1.2 <2"),
    ("2.0.0", ">=1.2 <2"),
    ("2.0.0-rc.1", "<2"),
    ("2.0.0-rc.1", ">=2"),
    ("1.2.0-rc.1", "=1.2"),
    ("1.2.9", ">1.2"),
    ("1.3.0", "<=1.2"),
    ("1.2.0-rc.1", ">=1.2.0-rc.2"),
    ("1.2.4", "=1.2.3"),
)


@pytest.mark.parametrize(("version", "allowed"), IN)
def test_versions_inside_the_range(version: str, allowed: str) -> None:
    assert in_version_range(version, allowed)


@pytest.mark.parametrize(("version", "allowed"), OUT)
def test_versions_outside_the_range(version: str, allowed: str) -> None:
    assert not in_version_range(version, allowed)


@pytest.mark.parametrize("allowed", ["", "^1.2", "~1", ">=1.2,<2", ">= 1.2", "latest", ">=1.2.3.4"])
def test_an_invalid_range_is_refused(allowed: str) -> None:
    with pytest.raises(ValueError, match=r"bound|empty"):
        in_version_range("1.2.3", allowed)
    with pytest.raises(ValidationError):
        Requirement(application="ledger", version=allowed)


NUMBERS = st.integers(0, 3)
VERSIONS = st.builds(
    lambda a, b, c, pre: f"{a}.{b}.{c}{pre}", NUMBERS, NUMBERS, NUMBERS, st.sampled_from(["", "-rc.1", "-alpha"])
)


@given(VERSIONS, VERSIONS)
def test_bounds_follow_the_order_of_versions(one: str, bound: str) -> None:
    compared = parse_version(one).compare(bound)
    if re.sub("-.*", "", one) == bound and "-" in one:
        # 2.0.0-rc.1 comes before 2.0.0, and is no 1.x either.
        assert not in_version_range(one, f"<{bound}")
        assert in_version_range(one, f"<={bound}")
    else:
        assert in_version_range(one, f"<{bound}") is (compared < 0)
        assert in_version_range(one, f"<={bound}") is (compared <= 0)
    assert in_version_range(one, f">={bound}") is (compared >= 0)
    assert in_version_range(one, f">{bound}") is (compared > 0)
    assert in_version_range(one, f"={bound}") is (compared == 0)


@given(VERSIONS, NUMBERS)
def test_a_lower_bound_excludes_lower_versions(one: str, major: int) -> None:
    assert not (in_version_range(one, f">={major}") and in_version_range(one, f"<{major}"))


PATTERN = next(p for m in Requirement.model_fields["version"].metadata if (p := getattr(m, "pattern", None)))


@given(st.from_regex(PATTERN, fullmatch=True))
def test_every_range_allowed_by_the_schema_can_be_parsed(allowed: str) -> None:
    assert in_version_range("1.2.3", allowed) in (True, False)
