"""Builds the statements that tell approvers what a change contains, as part of its description (its "account").

They name the source of its release, all releases since the running one (its "coverage"), the data and fixes that
production would lose, and the results of reviews, signatures, and scans. Each statement is ``unusual`` (a warning),
``key`` (on the first screen), or a ``detail``.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.coverage import Coverage
from lockflight.api.release import Release
from lockflight.policy.approvals.coverage import describe_authors, describe_work_items
from lockflight.policy.changes.account.statements import Part, Statement, detail, key, unusual
from lockflight.policy.changes.removal_text import LOSSES, describe_removals
from lockflight.policy.changes.revisions import covers_on_record
from lockflight.policy.promotions.status_text import describe_bought, describe_versions, is_in_stack, join_names
from lockflight.policy.releases.fixes.undone_text import undone_rows
from lockflight.policy.supply_chain.custody import custody_rows, custody_topics
from lockflight.policy.supply_chain.git import without_login
from lockflight.policy.supply_chain.scans.summary import scan_rows, scan_topics


def content_statements(change: ChangeRequest, release: Release | None, stack: str | None) -> Iterator[Statement]:
    """Yield those statements. ``release`` adds its source, and what it may do to existing objects."""
    status = change.status
    yield from _release(release) if release is not None else ()
    covers = [each for each in covers_on_record(change) if is_in_stack(each.environment, stack)]
    yield from coverage_statements(covers)
    if release is not None and release.spec.scope and not any(each.work_items for each in covers):
        yield detail(Part.CONTENT, "Scope", ", ".join(f"{item.id} {item.title}" for item in release.spec.scope))
    for plan in (each for each in status.plans if is_in_stack(each.environment, stack)):
        for topic, names in describe_removals(plan.removals, LOSSES):
            yield unusual(Part.CONTENT, f"{topic.capitalize()} in {plan.environment}", names, topic)
        if plan.immutable:
            label = f"Immutable fields change in {plan.environment}"
            yield unusual(Part.CONTENT, label, join_names(map(str, plan.immutable)), "changes immutable fields")
        if plan.rollback is not None and (secrets := plan.rollback.describe()):
            label, text = f"Secret values in {plan.environment}", f"the rollback {secrets}"
            warning = unusual(Part.CONTENT, label, text, "brings back secret values")
            yield warning if plan.rollback.count else key(Part.CONTENT, label, text)
        if plan.adoption:
            text = f"what already runs in {plan.environment} becomes the starting point; it was not tested"
            yield unusual(Part.CONTENT, "Adopted", text)
        if plan.bought:
            place = f" in {plan.environment}" if status.plans[1:] else ""
            yield key(Part.CONTENT, f"Bought software{place}", describe_bought(plan.bought))
        yield detail(Part.PLAN, f"Changes in {plan.environment}", plan.summary or "not planned yet")
    yield from (unusual(Part.CONTENT, label, text, text) for label, text in undone_rows(change, stack))
    custody = (row for row, each in zip(custody_rows(change), status.custody or (), strict=True)
               if is_in_stack(each.environment, stack))  # fmt: skip
    yield from _checked(custody, custody_topics(change))
    yield from _checked(scan_rows(change, stack), scan_topics(change))


def _checked(lines: Iterable[tuple[str, str]], topics: tuple[str, ...]) -> Iterator[Statement]:
    """Turn results of reviews, signatures, or scans into statements: warnings if there are ``topics`` to discuss."""
    return (unusual(Part.WAY, label, text, *topics) if topics else key(Part.WAY, label, text) for label, text in lines)


def _release(release: Release) -> Iterator[Statement]:
    spec, source = release.spec, release.spec.source
    if source is not None:
        place = (without_login(source.repository or ""), source.revision, source.branch, source.tag)
        authors = f"by {', '.join(source.authors)}" if source.authors else ""
        if text := " ".join(filter(None, (*place, authors))):
            yield detail(Part.CONTENT, "Source", text)
    if spec.based_on is not None:
        yield detail(Part.CONTENT, "Based on", spec.based_on.name)
    if spec.based_on is not None and spec.current_images:
        text = f"it takes what its tags name now, instead of the images of {spec.based_on.name}"
        yield unusual(Part.CONTENT, "Current images", text, "takes current images")
    if spec.replace:
        yield unusual(Part.CONTENT, "May replace", ", ".join(spec.replace))
    if spec.take_over and not spec.adopts:
        text = "objects that already run or that another application has let go, in each new component"
        yield unusual(Part.CONTENT, "Takes over", text)


def coverage_statements(covers: Iterable[Coverage]) -> Iterator[Statement]:
    """For each environment: the releases since the running one, with authors, work items, and commits."""
    for each in covers:
        yield key(Part.CONTENT, f"Releases for {each.environment}", describe_versions(each))
        if each.authors:
            yield detail(Part.CONTENT, f"Authors for {each.environment}", describe_authors(each))
        if items := describe_work_items(each):
            yield detail(Part.CONTENT, f"Work items for {each.environment}", items[0], items[1:])
        for comparison in each.comparisons:
            commits = detail(Part.CONTENT, f"Commits for {each.environment}", f"{comparison.base}...{comparison.head}")
            yield replace(commits, url=comparison.url)
