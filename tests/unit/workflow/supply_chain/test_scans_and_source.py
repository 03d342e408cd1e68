"""What a release keeps of scans, what the connector is asked about its source, and what goes on record of both."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment_rules import Debt
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import Phase
from lockflight.api.reviews import SourceReading, SourceRequest
from lockflight.api.scans import MAX_SCANS, ScanReport
from lockflight.policy.supply_chain.scans.keeping import image_subject, received
from lockflight.ports.errors import ConflictError, PortError
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.supply_chain.reviews import seal_reading, source_request
from lockflight.workflow.supply_chain.scans import keep_scans
from tests.unit.policy.builders import NOW, STACK, digest, emergency, environment, promotion
from tests.unit.policy.tables.cases import ago, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    OLD,
    PRODUCTION,
    RELEASE,
    actions,
    effective_of,
    holding,
    pinned,
    put,
    record,
    running,
    stored,
)


def report(image="image", severity="High", at=NOW):
    findings = [{"severity": severity, "count": 1, "ids": ["CVE-2026-1"]}] if severity else []
    return ScanReport(
        type="image-scan", image=digest(image), scanner="trivy", scanned_at=at, findings=findings, by="ci"
    )


async def kept(deps, *reports, subject=RELEASE):
    await keep_scans(deps, put(deps, with_status(subject, scan_reports=reports)), effective_of(deps).values())
    return stored(deps, subject).status


@pytest.mark.parametrize(
    ("severity", "fail_on", "is_recorded"),
    [
        ("High", None, True),
        ("High", "Critical", True),
        ("Medium", None, False),
        ("Medium", "Medium", True),
        (None, None, False),
    ],
)
async def test_findings_go_on_record_if_they_are_high_or_can_close_a_gate(severity, fail_on, is_recorded):
    rule = {"entry": {"scan": {"failOn": fail_on, "maxAge": "1w"}}} if fail_on else {}
    deps = holding(environment(promotesFrom=[], **rule))
    status = await kept(deps, report(severity=severity))
    assert (len(status.scans), status.scan_reports, deps.events.events) == (1, (), [])
    assert actions(deps) == [AuditAction.SCANNED] * is_recorded


async def test_a_release_without_reports_only_has_its_waivers_recorded():
    deps = holding()
    waiver = EvidenceWord(type="image-scan", result="NotApplicable", findings=("CVE-2026-1",), until=NOW, by="carl")
    await kept(deps, subject=with_status(RELEASE, evidence=(waiver,)))
    assert actions(deps) == [AuditAction.WAIVED]


async def test_findings_reach_the_other_releases_of_the_image_and_outlast_their_own():
    clean = (received(report(severity=None, at=ago(1)), NOW), received(report("other", None), NOW))
    deps = holding(with_status(OLD, scans=clean), pinned("2.2.0"))
    status = await kept(deps, report(), subject=with_status(RELEASE, scans=clean))
    for scans in (status.scans, stored(deps, OLD).status.scans):
        assert {each.image: bool(each.findings) for each in scans} == {digest("image"): True, digest("other"): False}
    assert stored(deps, pinned("2.2.0")).status.scans is None
    assert (await kept(deps, report(severity=None, at=ago(2)), subject=pinned("2.5.0"))).scans[0].findings


async def test_a_report_stays_until_it_is_on_record_and_holds_no_other_one_up():
    deps = holding()
    await record(deps, AuditAction.SCANNED, image_subject(STACK, digest("image")), scans="of a later version")
    with pytest.raises(PortError, match="cannot be recorded"):
        await kept(deps, report(), report("other"))
    status = stored(deps, RELEASE).status
    assert (status.scan_reports, [each.image for each in status.scans]) == ((report(),), [digest("other")])
    assert not deps.events.events


async def test_a_report_for_which_there_is_no_room_stays_and_is_announced():
    full = tuple(received(report(f"{n:03}", None), NOW) for n in range(MAX_SCANS))
    deps = holding()
    status = await kept(deps, report(), subject=with_status(RELEASE, scans=full))
    assert (status.scans, status.scan_reports, deps.events.reasons) == (full, (report(),), ["ScanMissing"])


@pytest.mark.parametrize("modified", [RELEASE, OLD], ids=["the release", "another release of the image"])
async def test_scans_are_not_written_over_what_has_arrived_meanwhile_in(modified):
    deps = holding(with_status(OLD, scans=(received(report(severity=None, at=ago(1)), NOW),)))
    read = put(deps, with_status(RELEASE, scan_reports=(report(),)))
    deps.hub.put(with_status(stored(deps, modified), scan_reports=(report(), report("other"))))
    with pytest.raises(ConflictError):
        await keep_scans(deps, read, ())


URL = "https://git.example/bank/payments"
START, BEFORE, HEAD, AFTER, REPLACED = (each * 40 for each in "abcde")
REVIEWS = {"startingCommits": [{"application": "payments", "commit": START}], "exempt": ["renovate"]}
ENTRY = {"repositories": [URL], "branches": ["main"], "taggedOnly": False, "reviews": REVIEWS}
ASKS = environment(promotesFrom=[], entry=ENTRY)


def built(version, commit, **source):
    return pinned(
        version, source={"repository": URL, "revision": commit, "branch": "main", "tag": f"v{version}"} | source
    )


LOWER, BUILT, HIGHER = built("2.3.1", BEFORE), built("2.4.0", HEAD), built("2.5.0", AFTER)
OTHER_APPLICATION = with_spec(HIGHER, application="cards")


_ROWS = (
    running(ASKS, each, namespace=f"{cluster}/payments").status.targets[0]
    for cluster, each in (("eu", LOWER), ("us", HIGHER))
)
IN_TWO_CLUSTERS = with_status(
    environment(promotesFrom=[], entry=ENTRY, target={"clusters": ["eu", "us"]}), targets=tuple(_ROWS)
)


def owing(**given):
    debt = {
        "gate": "Evidence",
        "environment": "production",
        "since": NOW,
        "due_by": NOW,
        "replaced_commits": (REPLACED,),
    }
    return with_status(emergency(), debts=(Debt(**debt | given),))


def request(*objects, subject=BUILT, promotions=()):
    deps = holding(LOWER, HIGHER, subject, *objects)
    return source_request(deps, subject, effective_of(deps), promotions)


@pytest.mark.parametrize(
    ("objects", "promotions", "since"),
    [
        pytest.param([ASKS], [], (START,), id="nothing runs"),
        pytest.param([running(ASKS, OTHER_APPLICATION)], [], (START,), id="only another application"),
        pytest.param([running(ASKS, LOWER)], [], (BEFORE,), id="a lower version runs"),
        pytest.param([running(ASKS, BUILT)], [], None, id="it runs itself"),
        pytest.param([IN_TWO_CLUSTERS], [], (BEFORE, AFTER), id="a lower one in one cluster"),
        pytest.param([environment("integration", "Integration"), ASKS], [], (START,), id="others have no rules"),
        pytest.param([running(ASKS, HIGHER)], [], None, id="a higher version runs"),
        pytest.param([running(ASKS, HIGHER)], [promotion()], (AFTER,), id="but it is promoted"),
        pytest.param([running(ASKS, HIGHER)], [promotion(phase=Phase.FAILED)], None, id="its promotion has ended"),
        pytest.param([running(ASKS, HIGHER)], [promotion(to="uat")], None, id="it is promoted elsewhere"),
        pytest.param([running(ASKS, BUILT), owing()], [], (REPLACED,), id="an emergency owes the reviews"),
        pytest.param([running(ASKS, BUILT), owing(environment="uat")], [], None, id="it owes them elsewhere"),
        pytest.param([running(ASKS, BUILT), owing(replaced_commits=None)], [], None, id="it owes something else"),
        pytest.param([PRODUCTION], [], None, id="no rules"),
        pytest.param([environment(entry={"repositories": [URL]})], [], None, id="no reviews"),
        pytest.param([with_spec(ASKS, retired=True)], [], None, id="retired"),
        pytest.param([environment("local", "Local", entry=ENTRY)], [], None, id="tier Local"),
    ],
)
def test_the_connector_reads_the_commits_since_those_that_a_release_would_replace(objects, promotions, since):
    found = request(*objects, promotions=promotions)
    assert (found and found.since) == since


@pytest.mark.parametrize(("promotions", "is_woken"), [([promotion()], True), ([], False)])
def test_only_a_release_that_is_promoted_follows_what_happens_to_the_others(promotions, is_woken):
    deps = holding(ASKS, BUILT)
    environments = effective_of(deps)
    with deps.store.tracking_reads(key_of(BUILT)):
        source_request(deps, BUILT, environments, promotions)
    assert (key_of(BUILT) in deps.store.readers(key_of(LOWER), None, LOWER)) == is_woken


def test_a_request_has_what_the_rules_need():
    found = request(ASKS)
    assert (found.repository, found.revision, found.exempt) == ("git.example/bank/payments", HEAD, ("renovate",))
    assert ("refs/heads/main" in found.refs, "main" in found.branches) == (True, True)


@pytest.mark.parametrize(
    "source", [{"repository": "https://git.example/other"}, {"revision": "abc"}, {"branch": "wip"}]
)
def test_nothing_is_read_for_a_source_that_the_rules_refuse(source):
    assert request(ASKS, subject=built("2.4.0", HEAD, **source)) is None
    assert request(ASKS, subject=pinned(source=None)) is None


MAIN = {"repository": "git.example/bank/payments", "revision": HEAD, "refs": ("refs/heads/main",)}


@pytest.mark.parametrize(
    ("asked", "reading", "is_recorded"),
    [
        pytest.param(SourceRequest(**MAIN, since=(HEAD,)), SourceReading(**MAIN), True, id="answered"),
        pytest.param(SourceRequest(**MAIN, since=(BEFORE,)), SourceReading(**MAIN), False, id="commits are unread"),
        pytest.param(SourceRequest(**MAIN), None, False, id="not read"),
        pytest.param(None, SourceReading(**MAIN), False, id="not asked"),
    ],
)
async def test_a_reading_goes_on_record_once_it_answers_the_request(asked, reading, is_recorded):
    subject = with_status(BUILT, source_request=asked, source=reading)
    deps = holding(LOWER, subject)
    await seal_reading(deps, subject)
    assert len(actions(deps)) == is_recorded
