"""Order and ranges of versions: semantic versions, then the configuration number (+cfg.N)."""

import re
from functools import lru_cache
from typing import TYPE_CHECKING, Final

lazy import semver

from lockflight.api.common import CHART_VERSION, RELEASE_VERSION

if TYPE_CHECKING:
    from lockflight.api.environment import Environment, TargetStatus
    from lockflight.api.release import Release

_CONFIG: Final = re.compile(r"\+cfg\.([1-9][0-9]*)$")


def is_version(text: str) -> bool:
    """Whether it has the form of a release's version."""
    return re.fullmatch(RELEASE_VERSION, text) is not None


@lru_cache(maxsize=16_384)
def parse_version(version: str) -> semver.Version:
    """Parse a release's version, with a cache. rc.01 ranks like rc.1. Raises ValueError if the CRD would refuse it."""
    if not is_version(version):
        msg = f"{version!r} is not a semantic version: write one such as 2.4.0 or 2.4.0-rc.1"
        raise ValueError(msg)
    return parse_chart_version(version)


def parse_chart_version(version: str) -> semver.Version:
    """Parse a version as Helm does: v1.4 is 1.4.0, and 2026.03.05 is 2026.3.5. Raises ValueError if it is invalid."""
    match = re.fullmatch(CHART_VERSION, version)
    if match is None:
        msg = f"{version!r} is not the version of a chart"
        raise ValueError(msg)
    major, minor, patch = (int((part or "0").lstrip(".")) for part in match.group(1, 2, 3))
    return semver.Version(major, minor, patch, match[4] and match[4][1:], match[6] and match[6][1:])


def as_chart_version(version: str) -> str:
    """A release's version as Helm accepts it for a chart: no number of its pre-release begins with 0."""
    ranked, plus, build = version.partition("+")
    numbers, dash, prerelease = ranked.partition("-")
    parts = (str(int(part)) if part.isdecimal() else part for part in prerelease.split("."))
    return f"{numbers}{dash}{'.'.join(parts)}{plus}{build}"


def is_same_chart_version(one: str, other: str) -> bool:
    """Whether both are the same version with the same build metadata, however they are written."""
    try:
        return parse_chart_version(one).to_tuple() == parse_chart_version(other).to_tuple()
    except ValueError:
        return one == other


type VersionOrder = tuple[int, int, int, bool, tuple[tuple[bool, int | str], ...], int]


@lru_cache(maxsize=16_384)
def version_order(version: str) -> VersionOrder:
    """A sort key: the version, then its configuration number. Raises ValueError if it is invalid.

    A pre-release comes before its version, and in it, numbers come before words. The key is a plain tuple because
    versions are compared all the time, and the library's own comparison takes fifty times as long.
    """
    parsed, config = parse_version(version), _CONFIG.search(version)
    parts = parsed.prerelease.split(".") if parsed.prerelease else ()
    prerelease = tuple((False, int(part)) if part.isdecimal() else (True, part) for part in parts)
    return parsed.major, parsed.minor, parsed.patch, not prerelease, prerelease, int(config[1]) if config else 0


def build_order(release: Release) -> tuple[str, VersionOrder]:
    """Sorts releases by their creation, and those of the same second by their versions."""
    return str(release.metadata.creation_timestamp or ""), version_order(release.spec.version)


def highest_running(target: TargetStatus) -> VersionOrder:
    """The order of the highest version of which anything runs there. A label that is no version is left out."""
    return max(map(version_order, filter(is_version, target.versions_in_place)), default=version_order(target.version))


def runs_higher_version(environment: Environment, release: Release) -> bool:
    """Whether the environment shows a higher version of the release's application, in any of its clusters."""
    own = version_order(release.spec.version)
    return any(highest_running(each) > own for each in environment.targets_of(release.spec.application))


def without_config(version: str) -> str:
    """The version without +cfg.N: a configuration release reuses its charts and images."""
    return _CONFIG.sub("", version)


_BOUND: Final = re.compile(r"^(>=|<=|>|<|=|)([0-9]+(?:\.[0-9]+){0,2})(-[0-9A-Za-z.-]+)?$")


@lru_cache(maxsize=4096)
def in_version_range(version: str, allowed: str) -> bool:
    """Whether ``version`` is in the range ``allowed``, such as ``>=1.2 <2``. +cfg.N is ignored.

    A bound compares only the parts that it names: ``<=1.2`` includes 1.2.9. A pre-release comes before its version, so
    2.0.0-rc.1 is neither ``>=2`` nor ``<2``. Raises ValueError if one of them is invalid.
    """
    bounds = allowed.split()
    if not bounds:
        msg = "the range is empty"
        raise ValueError(msg)
    return all(_holds(without_config(version), limit) for limit in bounds)


def _holds(version: str, limit: str) -> bool:
    match, parsed = _BOUND.match(limit), parse_version(version)
    if match is None:
        msg = f"{limit!r} is not a version bound: write >=1.2, <2 or =1.2.3"
        raise ValueError(msg)
    operator, number, pre = match[1] or "=", match[2], match[3] or ""
    numbers = tuple(int(part) for part in number.split("."))
    if pre:
        compared = parsed.compare(f"{number}{pre}")
    else:
        release = (parsed.major, parsed.minor, parsed.patch)
        before = bool(parsed.prerelease) and release == numbers + (0,) * (3 - len(numbers))
        if before and operator in ("<", "=", ">="):
            return False
        shortened = release[: len(numbers)]
        compared = (shortened > numbers) - (shortened < numbers)
    return {
        ">=": compared >= 0,
        "<=": compared <= 0,
        ">": compared > 0,
        "<": compared < 0,
        "=": compared == 0,
    }[operator]
