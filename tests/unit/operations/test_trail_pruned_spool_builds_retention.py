"""What commands read of the audit trail, the archive, and past builds."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.cli.client import Identity
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.record_choice import everything
from lockflight.operations.audit import pruned, record_spool, retention, trail
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError, TimedOutError, UnreachableError
from lockflight.operations.releases import builds
from lockflight.policy.audit.archive import record_line, record_path
from lockflight.policy.audit.chain import Finding, Flaw
from lockflight.policy.audit.due_entries import promotion_entries
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_file, archived_path, pruned_record
from lockflight.policy.audit.retention.plan import Leaving
from lockflight.policy.common.digests import content_digest
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL
from tests.fakes.archive import FakeArchive
from tests.trails import check_chain
from tests.unit.cli.fakes import Clock, FakeApi
from tests.unit.insight.chains import about, at, chain, edited, flaws, numbers
from tests.unit.policy.builders import ROOT, STACK
from tests.unit.policy.retained import ago, build, change_for, named, place, ran, refused, was_in, with_meta


class Api(FakeApi):
    """``problems`` has an error by kind, or by target namespace."""

    def __init__(self, *objects: Any) -> None:
        super().__init__(*(each if isinstance(each, dict) else each.dump() for each in objects))
        self.problems: dict[str, CliError] = {}
        self.lists: list[tuple[str, str | None]] = []

    def _check(self, what: str) -> None:
        if what in self.problems:
            raise self.problems[what]

    def whoami(self) -> Identity:
        return Identity("alice", ())

    def get(self, kind: Any, namespace: str, name: str) -> Any:
        self._check(f"get {kind.name}")
        return super().get(kind, namespace, name)

    def list(self, kind: Any, namespace: str | None, selector: str | None = None) -> Any:
        self._check(kind.name)
        self.lists.append((kind.name, selector))
        found = super().list(kind, namespace, selector)
        return sorted(found, key=lambda each: each["metadata"]["name"])

    def bound_namespaces(self, stack: str) -> Any:
        self._check("Namespace")
        return list(self.secrets)

    def helm_secrets(self, namespace: str) -> Any:
        self._check(namespace)
        return self.secrets[namespace]


class Session:
    root, namespace = ROOT, STACK

    def __init__(self, *objects: Any, chosen: str | None = None) -> None:
        self.api, self.chosen_namespace, self.unreadable, clock = Api(*objects), chosen, {}, Clock()
        self.now, self.sleep = clock.now, clock.sleep

    def note(self, _: str) -> None:
        pass


def archive_with(*records: AuditRecord) -> FakeArchive:
    archive = FakeArchive()
    archive.contents = {record_path(each.spec.stack, each.spec.sequence): record_line(each) for each in records}
    return archive


def unreadable(record: AuditRecord) -> dict[str, Any]:
    return record.dump() | {"spec": {"action": "Nonsense"}}


def read(app: Any, archive: Any = None, *only: str, **given: Any) -> tuple[dict[str, list[int]], list[str]]:
    found = trail.read_trail(app, ROOT, archive, only, everything, **given)
    return {stack: numbers(each) for stack, each in found.chains.items()}, flaws(found.unreadable)


OWN, LEDGER, OPERATOR = chain("a", "b", "c"), chain("l", stack="ledger"), chain("o", stack=ROOT)
ALL = {STACK: [1, 2, 3], "ledger": [1], ROOT: [1]}
WITHOUT_LEDGER = {STACK: [1, 2, 3], ROOT: [1]}


@pytest.mark.parametrize(("only", "expected"), [((), ALL), ((ROOT,), ALL), ((STACK,), WITHOUT_LEDGER)])
def test_a_stack_is_read_with_the_chain_of_the_operator(only: Any, expected: Any) -> None:
    app = Session(*OWN[1:], with_meta(OWN[0], labels={}), *LEDGER, *OPERATOR)
    assert read(app, None, *only) == (expected, [])
    assert (("AuditRecord", None) not in app.api.lists) is (only == (STACK,))


def test_a_record_with_the_label_of_another_stack_is_found_if_labels_are_not_trusted() -> None:
    app = Session(*OWN[:2], with_meta(OWN[2], labels=LEDGER[0].metadata.labels))
    assert read(app, None, STACK)[0] == {STACK: [1, 2]}
    assert read(app, None, STACK, trusts_labels=False)[0] == {STACK: [1, 2, 3]}


@pytest.mark.parametrize(
    ("chosen", "only", "count"), [(None, (), 2), (ROOT, (), 2), (STACK, (), 1), (None, (STACK,), 1), ("other", (), 0)]
)
def test_only_unreadable_records_of_the_chosen_stack_are_findings(chosen: Any, only: Any, count: int) -> None:
    app = Session(unreadable(OWN[0]), unreadable(LEDGER[0]), chosen=chosen)
    assert read(app, None, *only, trusts_labels=False) == ({}, ["Unreadable"] * count)


@pytest.mark.parametrize(
    ("subjects", "expected"), [(["uid-c"], [3, 4]), ([], [4]), (["no label"], [4]), (None, [2, 3, 4])], ids=str
)
def test_records_about_other_promotions_are_not_read(subjects: Any, expected: list[int]) -> None:
    records = chain(about("uat", kind="Environment"), "b", "c", about("production", kind="Environment"))
    app = Session(*records)
    found = trail.read_trail(app, ROOT, None, (STACK,), everything, subjects=subjects)
    assert numbers(found.chains[STACK]) == [1, *expected]
    assert all("in ()" not in (selector or "") for _, selector in app.api.lists)
    with_archive = trail.read_trail(app, ROOT, archive_with(), (STACK,), everything, subjects=subjects)
    assert numbers(with_archive.chains[STACK]) == [1, 2, 3, 4]


def test_the_first_record_and_unreadable_ones_are_never_passed_over() -> None:
    app = Session(*OWN[:2], unreadable(OWN[2]))
    found = trail.read_trail(app, ROOT, None, (STACK,), everything, subjects=["uid-other"], trusts_labels=False)
    assert (numbers(found.chains[STACK]), flaws(found.unreadable)) == ([1], ["Unreadable"])


@pytest.mark.parametrize("count", [100, 101])
def test_too_many_subjects_are_not_put_into_a_request(count: int) -> None:
    app = Session(*OWN)
    trail.read_trail(app, ROOT, None, (STACK,), everything, subjects=[f"uid-{number}" for number in range(count)])
    assert any("uid-1" in selector for _, selector in app.api.lists) is (count == 100)


def test_a_survey_gets_all_records_but_only_the_first_and_the_needed_ones_are_kept() -> None:
    found = trail.read_trail(Session(*OWN), ROOT, None, (), lambda spec: spec.sequence == 3, survey=ChainSurvey)
    assert (numbers(found.chains[STACK]), found.surveys[STACK].count) == ([1, 3], 3)


@pytest.mark.parametrize(
    ("chosen", "only", "expected"),
    [
        (None, (), {STACK: [1, 2, 3], ROOT: [1], "ledger": [1], "new": [1]}),
        (STACK, (), WITHOUT_LEDGER | {"new": [1]}),
        (None, (STACK,), WITHOUT_LEDGER),
    ],
)
def test_the_archive_adds_what_has_left_the_cluster(chosen: Any, only: Any, expected: Any) -> None:
    app = Session(*OWN[1:], *chain("n", stack="new"), chosen=chosen)
    assert read(app, archive_with(*OWN[:2], *LEDGER, *OPERATOR), *only)[0] == expected


@pytest.mark.parametrize(
    ("content", "flaw"),
    [(record_line(edited(OWN[1])), "Edited"), (record_line(LEDGER[0]), "Misnamed"), (b"", "Unreadable")],
)
def test_an_archived_record_that_is_not_the_one_in_the_cluster_is_a_finding(content: bytes, flaw: str) -> None:
    archive = archive_with(*OWN)
    archive.contents |= {record_path(STACK, 2): content, f"records/{STACK}/": b""}
    assert read(Session(*OWN), archive) == ({STACK: [1, 2, 3]}, [flaw])


def test_a_long_archive_is_read_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "_FILES_AT_ONCE", 2)
    assert numbers(trail.archived_records(archive_with(*OWN), STACK, [])) == [1, 2, 3]


def test_without_a_chosen_stack_all_are_meant() -> None:
    assert (trail.chosen_stacks(Session(), ["also"]), trail.stacks(Session(), {"b": [], "a": []})) == ((), ["a", "b"])
    app = Session(chosen=STACK)
    assert (trail.chosen_stacks(app, ["also"]), trail.stacks(app, {"a": []})) == ((STACK, "also"), [STACK])


def test_deliveries_say_whether_a_record_of_their_own_stack_is_unreadable() -> None:
    assert not trail.delivery_records(Session(*OWN, unreadable(OPERATOR[0])), ROOT, archive=None).has_unreadable
    assert not trail.delivery_records(
        Session(*chain(about("a", "Applied"), stack=ROOT)), ROOT, archive=None
    ).has_unreadable
    assert not trail.delivery_records(Session(*OWN), ROOT, archive_with(edited(OWN[0]))).has_unreadable
    assert trail.delivery_records(Session(*chain(about("a", "Applied"))), ROOT, archive=None).has_unreadable
    assert trail.delivery_records(Session(unreadable(OWN[0])), ROOT, archive_with(edited(OWN[1]))).has_unreadable


def test_the_archive_alone_does_not_tell_of_deliveries() -> None:
    app = Session()
    app.api.problems["AuditRecord"] = ForbiddenError("forbidden")
    assert trail.delivery_records(app, ROOT, archive=None) is None
    with pytest.raises(ForbiddenError):
        trail.delivery_records(app, ROOT, archive_with(*OWN))


def with_helm(*objects: Any) -> Session:
    app = Session(*objects)
    secret = {"name": "sh.helm.release.v1.payments-app.v1", "creationTimestamp": at(9).isoformat()}
    app.api.secrets = {"uat": [secret, {"name": "no-revision"}], "production": []}
    return app


def test_a_chain_is_compared_with_helm_unless_it_is_checked_alone() -> None:
    assert flaws(check_chain(STACK, OWN, trail.observe_lazily(with_helm(), STACK, [])).findings) == [
        "DeploymentWithoutRecord"
    ]
    assert not check_chain(STACK, OWN, None).findings


@pytest.mark.parametrize(
    ("hidden", "namespaces", "unread", "problems"),
    [
        ("Environment", {"uat", "production"}, 0, []),
        ("uat", {"production"}, 1, []),
        ("Namespace", set(), 1, []),
        ("Promotion", {"uat", "production"}, 0, ["NotCompared"]),
    ],
)
def test_what_may_not_be_read_is_named_but_an_outage_is_an_error(
    hidden: str, namespaces: set[str], unread: int, problems: list[str]
) -> None:
    app = with_helm(ran(1), change_for(1))
    app.api.problems[hidden] = ForbiddenError("forbidden")
    observed = trail.observe_lazily(app, STACK, [])
    promotions, changes = list(observed.state.promotions), list(observed.state.changes)
    assert (observed.state.namespaces, len(observed.state.unread), flaws(observed.problems)) == (
        namespaces,
        unread,
        problems,
    )
    assert len(promotions) == len(changes) == (not problems)
    app.api.problems[hidden] = UnreachableError("no answer")
    with pytest.raises(UnreachableError):
        list(trail.observe_lazily(app, STACK, []).state.promotions)


def test_a_missing_file_does_not_keep_the_objects_from_being_compared() -> None:
    observed = trail.observe_lazily(Session(ran(1)), STACK, [Finding(Flaw.GAP, "", "a file is missing")])
    assert len(list(observed.state.promotions)) == 1


@pytest.mark.parametrize(("is_late", "left", "seconds"), [(True, [], 2), (False, ["DecisionWithoutRecord"], 10)])
def test_the_operator_gets_a_moment_to_record_a_decision(is_late: bool, left: list[str], seconds: int) -> None:
    ended = refused(1, days=-1)
    records = chain("a", *promotion_entries(ended))
    app, survey = with_helm(ended, *records[: 1 + is_late], *OPERATOR), ChainSurvey.of(STACK, records[:1])
    observed, start = trail.observe_lazily(app, STACK, []), app.now()
    trail.wait_for_records(app, ROOT, [(survey, observed)])
    assert flaws(survey.differences(observed.state)) == ["DeploymentWithoutRecord", *left]
    assert app.now() - start == timedelta(seconds=seconds)


def test_the_records_are_read_once_more_for_a_deployment_that_has_none() -> None:
    app, survey = with_helm(*OWN, *OPERATOR), ChainSurvey.of(STACK, OWN[:1])
    observed, start = trail.observe_lazily(app, STACK, []), app.now()
    trail.wait_for_records(app, ROOT, [(survey, observed)])
    assert (survey.count, app.now() - start) == (len(OWN), timedelta(seconds=2))


def test_records_beyond_the_first_megabyte_are_read_from_a_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_spool, "_PARSED_BYTES", 2000)
    put = record_spool.RecordSpool().put
    first, _, last = map(put, OWN)
    assert first is OWN[0]
    assert not isinstance(last, AuditRecord)
    assert (last.spec.hash, last.spec.instant, last.dump()) == (OWN[2].spec.hash, at(3), OWN[2].dump())
    assert (record_spool.whole(first), record_spool.whole(last)) == (OWN[0], OWN[2])
    with pytest.raises(CliError, match=r"\(No space\): set TMPDIR"), record_spool.using_temporary_files():
        raise OSError(28, "No space")


def keep(archive: FakeArchive, name: str, content: bytes | None = None, **objects: Any) -> Any:
    """Put a file into the archive, and return the entry of its record."""
    group = ArchivedObjects(**objects)
    content = content or archived_file(group)
    archive.contents[archived_path(STACK, name, content_digest(content))] = content
    return pruned_record(STACK, [Leaving(name, group).entry(content_digest(content))])


def test_only_the_needed_files_of_the_stack_are_read() -> None:
    archive = FakeArchive()
    first = keep(archive, named(1), release=build(1), promotions=(ran(1),), changes=(change_for(1),))
    records = [*chain(first, keep(archive, named(2), release=build(2))), *map(edited, chain(first, stack="ledger"))]
    files = pruned.PrunedFiles(STACK, [*records, edited(OWN[0])], archive)
    assert [each.kind for each in files.objects(lambda e: e.name == named(1))] == [
        "Release",
        "Promotion",
        "ChangeRequest",
    ]
    assert [each.name for each in files.entries()] == [named(1), named(2)]
    assert not list(pruned.PrunedFiles(STACK, records, None).objects(bool))
    state = pruned.observe_with_archive(Session(ran(3)), files, bool).state
    assert [each.metadata.name for each in state.promotions] == ["3-integration", "1-integration"]
    assert [each.metadata.name for each in state.changes] == ["chg-1"]


@pytest.mark.parametrize(
    ("damage", "flaw"),
    [("missing", "Gap"), ("file", "Edited"), ("record", "Edited"), ("format", "Unreadable"), ("facts", "Unreadable")],
)
def test_a_file_that_is_not_as_recorded_is_refused(damage: str, flaw: str) -> None:
    archive, findings = FakeArchive(), []
    entry = keep(archive, named(1), b"no gzip" if damage == "format" else None, release=build(1))
    (record,) = chain(about("a", "Pruned", entries=1) if damage == "facts" else entry)
    if damage in ("missing", "file"):
        archive.contents = dict.fromkeys(archive.contents, b"edited") if damage == "file" else {}
    files = pruned.PrunedFiles(STACK, [edited(record) if damage == "record" else record], archive)
    assert (list(files.checked_objects(bool, findings)), flaws(findings)) == ([], [flaw])
    with pytest.raises(CliError, match="audit verify"):
        list(files.objects(bool))


@pytest.mark.parametrize("may_read", [True, False])
def test_whoever_may_not_read_the_cluster_gets_the_archived_records(may_read: bool) -> None:
    records = chain("a", keep(FakeArchive(), "a", release=build(1)), "b", keep(FakeArchive(), "b", release=build(2)))
    app, archive = Session(*records), archive_with(*records[:3])
    app.api.problems = {} if may_read else {"AuditRecord": ForbiddenError("forbidden")}
    assert numbers(pruned.pruned_files(app, ROOT, STACK, archive).records) == ([1, 2, 4] if may_read else [2])
    archive.contents[record_path(STACK, 3)] = b"{}"
    with pytest.raises(CliError, match="is not an audit record"):
        pruned.pruned_files(app, ROOT, STACK, archive)


def fix(number: int, base: int) -> Release:
    return build(number, type="Hotfix", basedOn={"name": named(base)})


@pytest.mark.parametrize(
    ("archived", "existing", "results"),
    [
        pytest.param([fix(3, 2), fix(2, 1), build(1)], [], [1, 2, 3], id="bases first"),
        pytest.param([fix(3, 2), fix(2, 1), build(1)], [build(2)], [3], id="a base exists"),
        pytest.param([fix(3, 2)], [], [3], id="a base is lost"),
        pytest.param([fix(3, 2), fix(2, 3)], [], [2, 3], id="a circle"),
    ],
)
def test_a_release_is_brought_back_with_its_bases(archived: Any, existing: Any, results: list[int]) -> None:
    app, archive = Session(*existing), FakeArchive()
    for each in archived:
        keep(archive, each.metadata.name, release=each)
    assert {word for _, word in retention.restore_release(app, archive, named(3))} == {"created"}
    assert [name for _, name in app.api.writes] == [*map(named, results)]
    assert [word for _, word in retention.restore_release(app, archive, named(3))] == ["unchanged"]
    with pytest.raises(NotFoundError, match="the archive has no release"):
        retention.restore_release(app, archive, named(4))


@pytest.mark.parametrize(("verified_at", "chosen"), [(ago(9), "older"), (None, "newer")])
def test_of_several_with_one_name_the_last_verified_is_brought_back(verified_at: Any, chosen: str) -> None:
    archive, deployment_records = FakeArchive(), (was_in(), was_in("uat", verified_at=verified_at))
    keep(archive, named(1), release=build(1, *deployment_records, includes=["older"]))
    for days in range(20, 26):
        keep(archive, named(1), release=build(1, days=days, includes=["newer" if days == 20 else "between"]))
    keep(archive, named(1), promotions=(ran(1),))
    ((created, _),) = retention.restore_release(Session(), archive, named(1))
    assert created["spec"]["includes"] == [chosen]


@pytest.mark.parametrize(("stalled", "error"), [("True", CliError), ("False", TimedOutError)])
def test_a_restored_release_is_awaited_until_it_has_its_proofs(stalled: str, error: type[CliError]) -> None:
    row = {"reason": "NotFound", "message": "no such chart", "last_transition_time": ago(0)}
    conditions = [row | {"type": "Ready", "status": "False"}, row | {"type": "Stalled", "status": stalled}]
    app = Session(build(1, status={"digest": None, "conditions": conditions}), build(2))
    assert retention.wait_until_proven(app, named(2), timedelta()).spec.version == "2.0.0"
    with pytest.raises(error, match="no such chart") as raised:
        retention.wait_until_proven(app, named(1), timedelta())
    assert type(raised.value) is error


def past(obj: Any, value: str = "Ordinary", application: str = "payments") -> Any:
    return with_meta(obj, labels={PAST_OF_LABEL: application} | ({PAST_LABEL: value} if value else {}))


HISTORY = (
    past(build(1)),
    past(ran(1)),
    past(build(2), "Notable"),
    build(3),
    past(build(4, application="cash"), application="cash"),
)
RENAMED = place("uat", status={"renames": [{"former_name": "cash", "application": "payments", "renamed_at": ago(9)}]})


def versions(found: builds.Builds) -> list[int]:
    return [int(each.spec.version[0]) for each in found.releases]


@pytest.mark.parametrize(
    ("scope", "known", "more", "expected"),
    [
        pytest.param(None, [], [], [1, 2, 3, 4], id="everything"),
        pytest.param(builds.Scope(for_train=True), [], [], [2, 3], id="the next train"),
        pytest.param(builds.Scope(), [place("uat", 3), change_for(1)], [], [3], id="the present"),
        pytest.param(builds.Scope("payments"), [], [], [1, 2, 3], id="an application"),
        pytest.param(builds.Scope(build(3)), [RENAMED, change_for(1)], [], [1, 2, 3, 4], id="under its former name"),
        pytest.param(builds.Scope(), [], [past(ran(2), "")], [1, 2, 3], id="a build has returned"),
        pytest.param(builds.Scope(), [], [past(ran(5), "")], [1, 2, 3], id="that of a deleted release"),
        pytest.param(builds.Scope(), [], [ran(1, "uat", phase=Phase.WAITING)], [1, 2, 3], id="one is promoted again"),
        pytest.param(builds.Scope(), [place("uat", 1, 7)], [], [1, 2, 3], id="one runs again"),
        pytest.param(builds.Scope(for_train=True), [], [past(ran(4), "Notable")], [2, 3], id="a past promotion"),
    ],
)
def test_past_builds_are_read_only_if_a_question_needs_them(scope: Any, known: Any, more: Any, expected: Any) -> None:
    assert versions(builds.read_builds(Session(*HISTORY, *more), STACK, scope, known)) == expected


def test_any_build_may_have_been_on_a_train_that_is_chosen_by_its_day() -> None:
    assert (builds.train_scope(None), builds.train_scope("2026-12-01")) == (builds.Scope(for_train=True), None)


def test_everything_is_read_if_missing_releases_cannot_be_looked_up(monkeypatch: pytest.MonkeyPatch) -> None:
    app, running = Session(*HISTORY), [place("uat", 1)]
    assert versions(builds.read_builds(app, None, builds.Scope(), running)) == [1, 2, 3]
    app.api.problems["get Release"] = ForbiddenError("forbidden")
    assert builds.application_of(app, named(1)) is None
    assert versions(builds.read_builds(app, STACK, builds.Scope(), running)) == [1, 2, 3, 4]
    assert versions(builds.read_builds(app, STACK, builds.Scope(), [with_meta(running[0], namespace="ledger")])) == [3]
    for limit, expected in ((1, [1, 2, 3]), (0, [1, 2, 3, 4])):
        monkeypatch.setattr(builds, "_MAX_LOOKUPS", limit)
        assert versions(builds.read_builds(Session(*HISTORY), STACK, builds.Scope(), running)) == expected


def test_the_past_is_listed_again_only_after_something_has_left_the_present() -> None:
    app = Session(*HISTORY, build(5, application="cash"))
    for _ in range(2):
        assert list(builds.releases_of_application(app, "payments")) == [*map(named, (1, 2, 3))]
    assert len(app.api.lists) == 3
    app.api.put(past(build(3)).dump())
    assert named(3) in builds.releases_of_application(app, "payments")


@pytest.mark.parametrize(("name", "has_past"), [("a" * 63, True), ("a" * 64, False), ("Mistyped", False)])
def test_only_a_name_that_is_a_label_has_a_past(name: str, has_past: bool) -> None:
    app = Session(past(ran(1), application=name), with_meta(ran(2), namespace="ledger"))
    assert len(builds.list_for_application(app, Promotion, name)) == has_past
    assert len(app.api.lists) == 1 + has_past


def test_the_promotions_of_a_release_are_found_also_after_it_was_deleted() -> None:
    app = Session(*HISTORY, past(ran(7)), ran(3), with_meta(ran(8), namespace="ledger"))
    for number in (1, 7):
        assert [each.metadata.name for each in builds.promotions_of(app, named(number))] == [f"{number}-integration"]
    assert len(builds.list_for_application(app, Promotion, None, "ledger")) == 1
