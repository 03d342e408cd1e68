"""Releases with one digest, whose tags may have named other images."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import PlannedComponentStatus, PlanStatus
from lockflight.api.release import Release, ResolvedImage
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.changes.risk import failed_watch_in
from lockflight.policy.plans.model import HelmStatus, Revision, short_digest
from lockflight.policy.promotions.gate_input import ApplicationReleases
from lockflight.policy.releases import lasting_record
from lockflight.policy.releases.builds import build_of, is_other_build
from tests.unit.policy.builders import change, digest, promotion, release
from tests.unit.policy.tables.cases import watch, with_spec, with_status
from tests.unit.policy.tables.test_adverse import record

DIGEST = digest("the same")


def built(version: str, **images: str) -> Release:
    rows = (ResolvedImage(name=name, reference=f"{name}:main@{digest(content)}") for name, content in images.items())
    made = with_status(with_spec(release(), version=version), digest=DIGEST, images=tuple(rows))
    return made.with_fields(metadata=made.metadata.with_fields(name=f"payments-{version}"))


FIRST = built("1.0.0", app="first", job="first")


@pytest.mark.parametrize(
    ("other", "differs"),
    [
        (built("1.1.0", app="first", job="second"), True),
        (built("1.1.0", app="second"), True),
        (built("1.0.0", app="second", job="second"), False),
        (built("1.1.0", app="first", job="first"), False),
        (built("1.1.0", app="first", proxy="only in production"), False),
        (built("1.1.0"), False),
    ],
)
def test_another_build_has_another_version_and_another_image_behind_a_tag(other, differs):
    assert is_other_build(build_of(FIRST), other) is is_other_build(build_of(other), FIRST) is differs


def test_a_rejection_that_names_no_images_counts_for_every_build():
    facts = dict(lasting_record.rejection_entry(FIRST, "production", change()).facts)
    other = built("1.1.0", app="second")
    assert lasting_record.rejects_other_build(record(AuditAction.RELEASE_REJECTED, **facts), other)
    del facts["build"]
    assert not lasting_record.rejects_other_build(record(AuditAction.RELEASE_REJECTED, **facts), other)


def test_a_failure_gets_its_images_on_record_once_and_no_copy_takes_them_away():
    evidence = (EvidenceWord(type="load", result="Failed", by="ci", release_digest=DIGEST),)
    early = lasting_record.failures_entry(with_status(built("1.0.0"), evidence=evidence), None)
    first = record(AuditAction.EVIDENCE_FAILED, **early.facts)
    later = lasting_record.failures_entry(with_status(FIRST, evidence=evidence), first)
    second = record(AuditAction.EVIDENCE_FAILED, **later.facts)
    assert [each.build for each in lasting_record.recorded_failures(second)] == [build_of(FIRST)]
    heir = lasting_record.with_earlier_failures(built("1.1.0", app="second"), lasting_record.recorded_failures(first))
    assert lasting_record.failures_entry(heir, second) is None


@pytest.mark.parametrize(("content", "counts"), [("first", True), ("second", False)])
def test_a_failed_watch_period_counts_for_the_same_images(content, counts):
    component = PlannedComponentStatus.model_construct(images=tuple(each.reference for each in FIRST.status.images))
    plan = PlanStatus.model_construct(namespace="payments-production", components=(component,))
    failed = with_status(promotion(), application="payments", release_digest=DIGEST, plan=plan, watch=watch("Failed"))
    recorded = [RecordedPromotion.model_construct(promotion_uid=failed.metadata.uid, version="1.0.0")]
    assert failed_watch_in("production", built("1.1.0", app=content), (), [failed], recorded) is counts


def test_a_revision_belongs_to_the_release_of_its_version():
    releases = ApplicationReleases({"first": FIRST, "second": built("1.1.0", app="second")})
    revision = Revision("payments-app", 1, HelmStatus.DEPLOYED, release_digest=short_digest(DIGEST), version="1.0.0")
    assert releases.behind(revision) is FIRST
