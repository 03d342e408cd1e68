"""Builds the release note, a document with the scope, components, evidence, and deployments of a release."""

from collections.abc import Iterator, Sequence

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import duration_field
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.changes.coverage import covered_table
from lockflight.insight.common.document import (
    MEANING,
    Block,
    Document,
    Facts,
    Listed,
    Material,
    attestations,
    clean,
    decisions,
    deployments,
    document,
    facts,
    involved,
    kind_of_release,
    not_included,
    section,
    sign_offs,
    table,
    trail,
    verification,
)
from lockflight.insight.common.document_gaps import NOT_KNOWN, deployment_records_without_promotion, gaps_of_release
from lockflight.insight.common.document_sources import about_release
from lockflight.insight.common.wording import at
from lockflight.insight.promotions.measurements_section import measurements
from lockflight.insight.targets.artifacts_section import artifacts
from lockflight.policy.approvals.counted import describe_count
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.history.soak_time import soaked_time
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.promotions.status_text import when_verified
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.releases.routes.status import describe_lateness, route_warnings, takes_train
from lockflight.policy.supply_chain.git import without_login


def release_note(release: Release, m: Material) -> Document:
    """Return the release note of ``release``. ``m`` holds the objects and audit records of its stack."""
    own = about_release(m, release.metadata.name)
    promotions, changes = own.promotions, own.changes
    subjects = {p.metadata.uid for p in promotions} | {c.metadata.uid for c in changes} | {release.metadata.uid}
    subjects |= {r.metadata.uid for r in m.others if (r.kind, r.metadata.name) == (release.kind, release.metadata.name)}
    records = None if m.records is None else [r for r in m.records if r.spec.subject.uid in subjects]
    unknown = NOT_KNOWN if deployment_records_without_promotion(m, [release]) else None
    return document(
        f"Release {release.spec.application} {release.spec.version}",
        m.subtitle,
        not_included(m, gaps_of_release(m, release)),
        section("Summary", _summary(release, m)),
        section("Scope", _scope(release)),
        section("Content", _source(release), _components(release), _needs(release), _data(release)),
        section("Evidence", _evidence(release), _replaced_failures(release, promotions)),
        section("Deployment path", _deployment_records(release, m), _beside(release)),
        section(
            "Changes and approvals",
            _changes(changes),
            covered_table(changes, m.stack),
            involved(m, changes),
            decisions(changes, m.zone),
        ),
        section(
            "Verification and sign-offs",
            verification(promotions, unknown),
            attestations(promotions),
            sign_offs(promotions, unknown),
        ),
        measurements(m, [release.metadata.name], promotions),
        section(
            "Deployments",
            deployments(m, promotions, unknown or "It was not deployed."),
            artifacts(promotions),
            _images(promotions),
        ),
        section("Rollback plan", *_way_back(release)),
        trail(records, m.records),
        zone=m.zone,
        present=("Summary", "Deployment path", "Outcome", "Phase", "Approvals", "Refers to"),
    )


def _summary(release: Release, m: Material) -> Facts:
    spec, status = release.spec, release.status
    back_merge, route, trains = status.back_merge, status.route, status.trains if takes_train(release) else ()
    outcomes = (m.outcomes.of_release(m.stack, release.metadata.name, each.metadata.name) for each in m.environments)
    return facts(
        ("Application", spec.application),
        ("Version", spec.version),
        ("Type", kind_of_release(release)),
        ("Based on", spec.based_on.name if spec.based_on else None),
        ("Contains the hotfixes", spec.includes),
        ("Runs in", [_where_it_runs(outcome, m) for outcome in outcomes if outcome is not None and outcome.runs]),
        *_setbacks(release, m),
        ("Route", route.message if route else None),
        ("Late", describe_lateness(route.replaces) if route and route.replaces else None),
        ("Warnings", route_warnings(release)),
        ("Train", [f"{t.name} ({t.calendar}), production from {at(t.production, m.zone)}" for t in trains]),
        ("Missed trains", [name for t in trains for name in t.missed]),
        ("On hold", release.hold.reason if release.hold else None),
        ("To be merged into development by", back_merge.due_by if back_merge and not back_merge.backed_out else None),
        ("Merged into development with", back_merge.merged_by if back_merge else None),
        ("Created", release.metadata.creation_timestamp),
        ("Created by (authenticated)", release.metadata.creator),
        ("Digest", status.digest),
    )


def _where_it_runs(outcome: Outcome, m: Material) -> str:
    clusters = outcome.still_runs_in or outcome.clusters
    return (
        m.where(outcome.environment)
        + " in part" * outcome.is_partial
        + (f" only in {', '.join(clusters)}" if clusters else "")
    )


def _setbacks(release: Release, m: Material) -> Iterator[tuple[str, str]]:
    """Yield a label and an explanation for each time that the release was rolled back or removed."""
    for name in (each.metadata.name for each in m.environments):
        current = m.outcomes.of_release(m.stack, release.metadata.name, name)
        for outcome in m.outcomes.setbacks(m.stack, release.metadata.name, name):
            is_current = current is not None and current.ended_by is outcome.ended_by
            yield f"In {name}" if is_current else f"Earlier in {name}", outcome.explain(m.zone)


def _scope(release: Release) -> Block:
    rows = [(item.id, item.title) for item in release.spec.scope]
    return table(("Number", "Title"), rows, "The release does not state its scope.")


def _source(release: Release) -> Facts | None:
    source = release.spec.source
    if source is None:
        return None
    return facts(
        ("Repository", source.repository and without_login(source.repository)),
        ("Revision", source.revision),
        ("Branch", source.branch),
        ("Tag", source.tag),
        ("Authors", source.authors),
        ("CI run", source.run_url),
        ("CI run started by", source.started_by),
    )


def _components(release: Release) -> Block:
    resolved = {c.name: c.chart_digest for c in release.status.components}
    rows: list[tuple[object, ...]] = [
        (
            part.name,
            part.chart.oci or f"{part.chart.repository} {part.chart.name}",
            part.chart.version,
            resolved.get(part.name) or part.chart.digest,
            part.reversible,
        )
        for part in release.spec.parts()
    ]
    rows += [
        (step.name, f"step of {step.external.role}: {step.external.description}", None, None, step.reversible)
        for _, step in release.spec.steps()
        if step.external is not None
    ]
    return table(("Component", "Chart", "Version", "Digest", "Can be rolled back"), rows, "It has no components.")


def _waived_findings(entry: EvidenceWord) -> str:
    return ", ".join(entry.findings or ()) + (f" until {format_utc(entry.until)}" if entry.until else "")


def _replaced_failures(release: Release, promotions: Sequence[Promotion]) -> Block:
    return facts(("Replaced failures", [describe_replacement(each) for each in replaced_failures(release, promotions)]))


def _evidence(release: Release) -> Block:
    """Evidence from the build, followed by later attestations."""
    creator, digest = release.metadata.creator, release.status.digest
    rows: list[tuple[object, ...]] = [
        (e.type, e.result, "by the build", creator, None, e.reviewers, e.url, e.digest) for e in release.spec.evidence
    ]
    rows += [
        (
            e.type,
            e.result,
            "attested" if e.release_digest == digest else "attested for another version",
            e.by,
            ": ".join(filter(None, (e.role, _waived_findings(e), e.reason))),
            e.reviewers,
            e.url,
            e.digest,
        )
        for e in release.status.evidence
    ]
    headers = ("Evidence", "Result", "Source", "By", "Reason", "Reviewers", "Report", "Digest")
    return table(headers, rows, "There is no evidence.")


def _needs(release: Release) -> Block | None:
    rows = [(r.application, r.version) for r in release.spec.requires]
    return table(("Requires", "Version"), rows, "") if rows else None


def _data(release: Release) -> Block | None:
    rows = [(component, each.name, each.class_.value) for component, each in release.spec.data()]
    return table(("Component", "Data", "Class"), rows, "") if rows else None


def _beside(release: Release) -> Block | None:
    rows = [(p.name, b.application, b.version, b.digest) for p in release.status.environments for b in p.beside]
    return table(("Environment", "Verified together with", "Version", "Digest"), rows, "") if rows else None


def _deployment_records(release: Release, m: Material) -> Block:
    order = {e.metadata.name: (e.spec.tier.rank, e.metadata.name) for e in m.environments}
    # The time in the subtitle has no seconds, and documents with the same subtitle agree.
    as_of = m.now.replace(second=0, microsecond=0)
    rows = [
        (
            m.where(p.name) + ", as bought software" * bool(p.bought),
            p.deployed_at,
            verified,
            passed,
            since_then,
            longest,
            p.running_since,
            p.digest,
        )
        for p in sorted(release.status.environments, key=lambda p: order.get(p.name, (99, p.name)))
        for verified in ["no: adopted" if release.spec.adopts else when_verified(p)]
        for signed_off in ["no: no check ran" if p.needs_check else p.signed_off_at]
        for passed in ["no: it failed its watch period" if p.unhealthy else signed_off]
        for outcome in [m.outcomes.of_release(m.stack, release.metadata.name, p.name)]
        for since_then in [outcome.describe(m.zone) if outcome else None]
        for longest in [duration_field(soaked_time(p, as_of))]
    ]
    headers = (
        "Environment", "Deployed", "Verified", "Passed", "Since then", "Longest time in operation", "Running since",
        "Digest",
    )  # fmt: skip
    return table(headers, rows, "It has not been deployed to any environment yet.")


def _changes(changes: Sequence[ChangeRequest]) -> Block:
    rows = [
        (
            c.metadata.name,
            f"{c.spec.type.value}: {MEANING[c.spec.type]}",
            c.spec.environments,
            c.status.phase.value if c.status.phase else "New",
            c.status.risk.effective.value if c.status.risk else None,
            describe_count(c),
        )
        for c in changes
    ]
    headers = ("Change", "Type", "Environments", "Phase", "Risk", "Approvals")
    return table(headers, rows, "There is no change for it.")


def _images(promotions: Sequence[Promotion]) -> Block | None:
    images = sorted({i for p in promotions for c in p.status.planned_components for i in c.images})
    return table(("Images",), [(image,) for image in images], "") if images else None


def _way_back(release: Release) -> tuple[Block, ...]:
    plan = release.spec.rollback_plan
    irreversible = release.spec.irreversible()
    strategy = facts(
        ("Strategy", plan.strategy.value if plan else "as stated in each change"),
        ("Cannot be rolled back", irreversible),
    )
    return strategy, Listed(tuple(map(clean, plan.steps if plan else ())))
