"""The period of a report, whose records it has, and up to when they are complete."""

from datetime import datetime
from zoneinfo import ZoneInfo

from lockflight.insight.audit.queries import Scope
from lockflight.operations.audit import reports
from tests.fakes.archive import FakeArchive
from tests.unit.cli.fakes import STACK
from tests.unit.operations.desk import (
    PATTERN,
    ROOT,
    Desk,
    Refused,
    ago,
    cases,
    change,
    edited,
    environment,
    expect,
    in_root,
    promotion,
)
from tests.unit.operations.records import Past, in_stack

TARGET = "payments-production"
UNRECORDED = {"flaw": "DeploymentWithoutRecord", "record": "", "message": ""}


def at(hours):
    return datetime.fromisoformat(ago(hours))


@cases(
    "text now zone expected",
    {
        "a named quarter": ("2027-Q1", "2026-11-24", "UTC", "2027-01-01T00 2027-04-01T00"),
        "the last of a year": ("2026q4", "2026-11-24", "UTC", "2026-10-01T00 2027-01-01T00"),
        "in local time": ("2027-Q1", "2026-11-24", "Europe/Berlin", "2026-12-31T23 2027-03-31T22"),
        "the last complete one": (None, "2026-12-31", "UTC", "2026-07-01T00 2026-10-01T00"),
        "on the first day of the next": (None, "2026-10-01", "UTC", "2026-07-01T00 2026-10-01T00"),
        "in January": (None, "2027-01-01", "UTC", "2026-10-01T00 2027-01-01T00"),
        "no quarter": ("2027-Q5", "2026-11-24", "UTC", Refused("not a quarter")),
    },
)
def test_quarters(text, now, zone, expected):
    moment = datetime.fromisoformat(f"{now}T12:00:00Z")
    expect(
        expected,
        lambda: " ".join(f"{each:%Y-%m-%dT%H}" for each in reports.quarter_period(text, moment, ZoneInfo(zone))),
    )


def submissions(*stacks):
    past = Past()
    for stack in stacks:
        past.seal("Submitted", in_stack(stack, change()), 70)
    return past


@cases(
    "chosen only also expected",
    {
        "the session's stack": (STACK, (), (), [STACK]),
        "and a further one": (STACK, (), ("cards",), ["cards", STACK]),
        "only the named one": (STACK, ("cards",), ("loans",), ["cards"]),
        "all but the operator": (None, (), (), ["cards", "loans", STACK]),
    },
)
def test_whose_records_are_checked(chosen, only, also, expected):
    desk = Desk(*submissions(STACK, "cards", "loans", ROOT).records)
    desk.chosen_namespace = chosen
    period = reports.audit_report(desk, ROOT, Scope(at(100), at(50), stacks=only), also=also).period
    assert [each.stack for each in period.checked] == sorted(each.spec.stack for each in period.records) == expected


def checked(past, begin=100, finish=50, bound=()):
    desk = Desk(*past.records)
    desk.api.bound_namespaces = lambda _: bound
    return reports.audit_report(desk, ROOT, Scope(at(begin), at(finish), stacks=(STACK,))).period


@cases(
    "begin finish up_to",
    {"a past period": (100, 50, 50), "one that has not ended": (100, -50, 0), "one that begins now": (0, -50, None)},
)
def test_a_sound_chain_is_verified_up_to_now_at_most(begin, finish, up_to):
    assert checked(submissions(STACK), begin, finish).verified_up_to == (None if up_to is None else at(up_to))


def test_nothing_is_verified_if_a_record_was_edited():
    past = submissions(STACK)
    past.records[0]["spec"]["by"] = "mallory"
    assert checked(past).verified_up_to is None


def test_nothing_is_verified_if_nobody_has_read_the_storage_of_helm():
    period = checked(Past().start(promotion("1.0.0"), 70), bound=[TARGET])
    assert (period.verified_up_to, {each.flaw.value for each in period.findings}) == (None, {"NotCompared"})


def test_a_change_record_shows_its_pattern_and_prefers_the_one_for_all_stacks():
    follows = change(spec={"type": "Standard", "standardChangeRef": {"name": "patches"}, "impact": None})
    other = in_root(edited(PATTERN, metadata={"name": "another"}, spec={"securityImpact": "unrelated"}))
    shared = in_root(edited(PATTERN, spec={"securityImpact": "for all stacks"}))
    own = edited(PATTERN, spec={"securityImpact": "for this stack"})
    for patterns, impact in (([other], "for this stack"), ([other, shared], "for all stacks")):
        document, _ = reports.change_document(Desk(environment(), follows, own, *patterns), "chg", ROOT)
        assert impact in str(document)


def test_a_normal_change_has_no_pattern():
    document, _ = reports.change_document(Desk(environment(), change(), PATTERN), "chg", ROOT)
    assert "patches" not in str(document)


def test_a_spreadsheet_has_empty_cells_instead_of_dashes():
    desk = Desk(*Past().start(promotion("1.0.0"), 70).records)
    changes = reports.audit_report(desk, ROOT, Scope(at(100), at(50))).changes
    cells = reports.population_csv(changes, ratifications=None, completeness="").splitlines()[1].strip('"').split('","')
    assert ({"Deployment", ""} <= set(cells), {"-", "'-"} & set(cells)) == (True, set())


@cases(
    "compared facts finish up_to has_findings",
    {
        "after the period": (40, {}, 50, 50, False),
        "within it": (60, {}, 50, 60, True),
        "it has left out the deployment": (40, {"upTo": {"sequence": 0, "hash": ""}}, 50, 70, True),
        "the period has not ended": (10, {}, -50, 10, False),
        "it ends now": (10, {}, 0, 10, True),
        "the operator could not read it either": (60, {"notCompared": [{"namespace": TARGET}]}, 50, None, True),
        "it has found a fault": (60, {"findings": [UNRECORDED]}, 50, None, True),
    },
)
def test_the_comparison_of_the_operator_verifies_what_came_before_it(compared, facts, finish, up_to, has_findings):
    past = Past().start(promotion("1.0.0"), 70)
    past.seal(
        "Compared", environment(), compared, **{"upTo": {"sequence": 1, "hash": ""}, "namespaces": [TARGET], **facts}
    )
    period = checked(past, finish=finish, bound=[TARGET])
    assert (period.verified_up_to, bool(period.findings)) == (up_to and at(up_to), has_findings)


def test_a_stack_without_records_is_checked_too():
    report = reports.audit_report(Desk(), ROOT, Scope(at(100), at(50)))
    assert ([each.stack for each in report.period.checked], report.changes) == ([STACK], ())


@cases(
    "archive headline",
    {
        "without an archive": (None, "Verified for the whole period"),
        "with one that lacks them": (FakeArchive(), "Not verified"),
    },
)
def test_records_that_have_left_the_cluster_have_to_be_in_the_archive(archive, headline):
    past = submissions(STACK)
    first = {key: past.records[0]["spec"][key] for key in ("sequence", "hash")}
    (_, link) = past.seal("Archived", environment(), 60, upTo=first, began=ago(70), records=1).records
    desk, scope = Desk(link), Scope(at(40), at(30))
    report = reports.audit_report(desk, ROOT, scope, archive)
    assert report.assurance.headline.startswith(headline)
    assert bool(report.period.findings) is (archive is not None)
