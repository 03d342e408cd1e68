"""Whether a release is bought software, and what that exempts it from.

A vendor's build has no branch, tag, or test of ours. So the rules of an environment are replaced for such a release,
by ``EffectiveEnvironment.for_release``, and the gates need not know. See docs/bought-software.md.
"""

from collections.abc import Iterable

from lockflight.api.bought import Bought
from lockflight.api.common import parse_duration
from lockflight.api.environment import Entry, Exit
from lockflight.api.release import Chart, Release
from lockflight.api.scans import ScanRule
from lockflight.policy.plans.images import parse_image, repository_of


def bought_rule(entry: Entry | None, application: str) -> Bought | None:
    """Return what ``entry.bought`` says about the application."""
    return next((each for each in (entry and entry.bought) or () if each.application == application), None)


def chart_sources(release: Release) -> tuple[str, ...]:
    """Return the addresses of the release's charts, without versions."""
    return tuple(dict.fromkeys(_addresses(part.chart)[0] for part in release.spec.parts()))


def unlisted_artifacts(rule: Bought, release: Release, images: Iterable[str]) -> tuple[str, ...]:
    """Return the charts and image repositories of the release that the rule does not list. Prefixes do not count.

    An image that the operator takes from a mirror also counts under the name that the chart gives it.
    """
    listed_charts, listed_images = (
        {each.rstrip("/") for each in rule.charts},
        set(map(_repository, rule.images)) - {None},
    )
    mirrored = {each.reference for each in release.status.images if _repository(each.name) in listed_images}
    addresses = (_addresses(part.chart) for part in release.spec.parts())
    charts = (each[0] for each in addresses if listed_charts.isdisjoint(each))
    others = (repository_of(each) for each in images if each not in mirrored and _repository(each) not in listed_images)
    return tuple(dict.fromkeys((*charts, *others)))


def bought_entry(entry: Entry, rule: Bought) -> Entry:
    """Return the entry rules for bought software. Those for digests, signatures, and change windows stay."""
    evidence = rule.evidence or ()
    return entry.with_fields(
        **dict.fromkeys(("branches", "fix_branches", "tagged_only", "repositories", "reviews")),
        evidence=evidence,
        signed=tuple(each for each in entry.signed or () if each in evidence) or None,
        scan=_stricter(entry.scan, rule.scan),
    )


def bought_exit(rules: Exit | None, rule: Bought) -> Exit | None:
    """Return the exit rules without the tests that others would have to report. Sign-offs and own checks stay."""
    if rules is None:
        return None
    kept = (each for each in rules.verification if each.external is None or each.name in (rule.verification or ()))
    return rules.with_fields(verification=tuple(kept))


def _stricter(one: ScanRule | None, other: ScanRule | None) -> ScanRule | None:
    if one is None or other is None:
        return one or other
    fail_on = min(one.fail_on, other.fail_on, key=lambda each: each.rank)
    return ScanRule(fail_on=fail_on, max_age=min(one.max_age, other.max_age, key=parse_duration))


def _addresses(chart: Chart) -> tuple[str, ...]:
    """The address of the chart and, for one in a classic repository, that of the repository."""
    repository = (chart.repository or "").rstrip("/")
    return (chart.oci,) if chart.oci else (f"{repository}/{chart.name}", repository)


def _repository(image: str) -> tuple[str, str] | None:
    name = parse_image(image)
    return (name.registry.lower().removesuffix(":443"), name.repository) if name is not None else None
