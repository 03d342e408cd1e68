"""What an auditor is told about chains, packs, and the versions of rules."""

import json
from typing import Any

import pytest

from lockflight.insight.audit import packs as audit
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.rule_versions import rule_version, rules_on
from lockflight.policy.audit.archive import archived_entry, imported_entries
from lockflight.policy.audit.chain import genesis, head_of
from lockflight.policy.audit.due_entries import promotion_entries
from lockflight.policy.audit.record_comparison import ActualState, Deployed
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY
from lockflight.policy.plans.model import HelmStatus, Revision
from tests import trails
from tests.unit.insight.chains import about, at, chain, edited, flaws, numbers
from tests.unit.policy.builders import NOW, ROOT, STACK, digest
from tests.unit.policy.retained import refused

FOUR = chain("a", "b", "c", "d")
LINKED = chain("a", "b", "c", "d", archived_entry(FOUR, FOUR[:2], {}, summary=None, late_decisions=None))
IMPORTED = chain("a", "b", *imported_entries(FOUR[1], at(1), "petra", ReleaseRecords(())), "later")


def joined(archived, in_cluster):
    findings = []
    return list(audit.joined_records(STACK, archived, in_cluster, findings)), flaws(findings)


@pytest.mark.parametrize(
    ("archived", "in_cluster", "expected"),
    [
        pytest.param(FOUR[:3], FOUR[1:], [], id="they overlap"),
        pytest.param(FOUR, FOUR, [], id="they are the same"),
        pytest.param([FOUR[0], FOUR[2]], [FOUR[1], FOUR[3]], [], id="they alternate"),
        pytest.param([edited(FOUR[0])], FOUR, ["Edited"], id="they differ"),
        pytest.param(FOUR, FOUR[:3], ["CutOff"], id="the cluster is behind"),
    ],
)
def test_the_archive_and_the_cluster_make_one_chain(archived: Any, in_cluster: Any, expected: list[str]) -> None:
    assert joined(archived, in_cluster) == (FOUR, expected)


def test_one_archived_record_shows_that_an_empty_cluster_is_behind() -> None:
    assert joined(FOUR[:1], [])[1] == ["CutOff"]
    assert joined([], []) == ([], [])


@pytest.mark.parametrize(
    ("records", "holds", "complete", "expected"),
    [
        pytest.param([], [], False, set(), id="empty"),
        pytest.param(LINKED, [1, 5], False, set(), id="whole"),
        pytest.param(LINKED[2:], [2], False, set(), id="it begins where its link says"),
        pytest.param(IMPORTED[2:], [], False, set(), id="it was continued from the archive"),
        pytest.param(LINKED[2:], [], True, {"Gap"}, id="the archive lacks the beginning"),
        pytest.param(LINKED[3:], [], False, {"Gap"}, id="it begins later"),
        pytest.param(FOUR[2:], [], False, {"Gap"}, id="without a link"),
        pytest.param(LINKED[2:], [1], False, {"NotCompared"}, id="a checkpoint in the archive"),
        pytest.param(FOUR, [5], False, {"CutOff"}, id="a checkpoint beyond the end"),
        pytest.param(chain("a", about("b", "Imported"))[1:], [], False, {"Unreadable"}, id="an invalid link"),
        pytest.param(chain(about("a", "Compared", findings=[{}])), [], False, set(), id="absurd facts"),
    ],
)
def test_the_flaws_of_a_chain(records: Any, holds: list[int], complete: bool, expected: set[str]) -> None:
    heads = [head_of(LINKED[number - 1].spec) for number in holds]
    assert set(flaws(audit.verify_chain(STACK, records, heads, complete=complete))) == expected


def compared(up_to: int, **facts: Any) -> Any:
    return about(f"stack-{up_to}", "Compared", "Namespace", upTo={"sequence": up_to, "hash": ""}, **facts)


def test_a_survey_knows_which_uses_of_helm_the_last_comparison_does_not_cover() -> None:
    uses = [about(name, "RolledBack", namespace="payments-uat") for name in "abc"]
    records = chain(*uses[:2], compared(1), "other", uses[2])
    survey = ChainSurvey.of(STACK, records)
    assert [(each.sequence, each.namespace) for each in survey.helm_actions] == [
        (2, "payments-uat"),
        (5, "payments-uat"),
    ]
    assert (survey.count, survey.first, survey.last, survey.earliest) == (5, records[0], records[-1], at(1))
    assert [each.sequence for each in ChainSurvey.of(STACK, records[:2]).helm_actions] == [1, 2]


@pytest.mark.parametrize("spoiled", [compared(1, findings=[{"flaw": "Nonsense"}]), about("b", "Archived")])
def test_facts_that_cannot_be_read_are_a_finding_of_the_comparison(spoiled: Any) -> None:
    survey = ChainSurvey.of(STACK, chain("a", "b", spoiled)[1:])
    assert [(each.flaw.value, each.record[-1]) for each in survey.differences(ActualState())] == [("Unreadable", "2")]


def test_a_late_record_settles_only_its_own_decision_and_is_verified() -> None:
    ended = [refused(number, days=-1) for number in (1, 2)]
    first, late = chain("a", *promotion_entries(ended[0]))
    survey = ChainSurvey.of(STACK, [first])
    assert len(survey.differences(ActualState(promotions=ended))) == 2
    for record in (first, edited(late), late):
        survey.add_late(record)
    missed = [each for each in survey.differences(ActualState()) if each.flaw.value == "DecisionWithoutRecord"]
    assert ["2-integration" in each.message for each in missed] == [True]
    assert (survey.count, flaws(survey.flaws())) == (2, ["Edited"])


def applied(name: str, **facts: Any) -> Any:
    return about(name, "Applied", namespace="uat", components=[{"helmRelease": "app"}], **facts)


def finished(name: str, revision: Any) -> Any:
    components = [{"helmRelease": "app", "revision": revision}]
    return about(name, "Finished", namespace="uat", phase="Succeeded", components=components)


@pytest.mark.parametrize(
    ("in_helm", "late", "expected"),
    [
        pytest.param("ab", [applied("b")], [], id="it runs"),
        pytest.param("ab", [applied("b"), finished("b", 2)], [], id="it has ended"),
        pytest.param("ab", [applied("b"), finished("b", 2), applied("c"), finished("c", 3)], [], id="so has the next"),
        pytest.param("", [applied("b", removes=["app"])], [], id="it removes the Helm release"),
        pytest.param("", [applied("b")], ["RecordWithoutDeployment"], id="it does not explain the loss"),
        pytest.param("ab", [applied("c")], ["DeploymentWithoutRecord"], id="it is another one"),
        pytest.param("ab", [applied("b", planDigest=digest("x"))], ["DeploymentWithoutRecord"], id="of another plan"),
        pytest.param("ab", [finished("b", "two")], ["DeploymentWithoutRecord", "Unreadable"], id="absurd facts"),
    ],
)
def test_a_deployment_that_begins_while_a_chain_is_verified_is_no_finding(
    in_helm: str, late: Any, expected: list[str]
) -> None:
    records = chain(applied("a"), finished("a", 1), *late)
    deployed = [
        Deployed("uat", Revision("app", number, HelmStatus.DEPLOYED, promotion_uid=f"uid-{name}"), at(9))
        for number, name in enumerate(in_helm, 1)
    ]
    survey, state = ChainSurvey.of(STACK, records[:2]), ActualState(deployed, frozenset({"uat"}))
    assert len(survey.differences(state)) == 1
    for record in records:
        survey.add_late(record)
    assert flaws(survey.differences(state)) == expected


@pytest.mark.parametrize(
    ("begin", "end", "subjects", "expected"),
    [
        pytest.param(3, 5, [], [2, 3, 4, 5], id="one on each side"),
        pytest.param(3.2, 3.8, [], [3, 4], id="an empty period"),
        pytest.param(0, 0.5, [], [1], id="before the chain"),
        pytest.param(8, 9, [], [7], id="after it"),
        pytest.param(4, 4.5, ["uid-a", "uid-f"], [1, 2, 3, 4, 5, 6], id="all about its subjects"),
    ],
)
def test_the_part_for_a_period_proves_that_it_is_complete(
    begin: float, end: float, subjects: Any, expected: Any
) -> None:
    assert numbers(audit.part_for_period(chain(*"abcdefg"), at(begin), at(end), subjects)) == expected


@pytest.mark.parametrize(
    ("records", "begin", "end", "phrases"),
    [
        pytest.param(FOUR[1:], 2.5, 4, [], id="it reaches beyond"),
        pytest.param(FOUR, 0, 4, [], id="the chain began in the period"),
        pytest.param(FOUR[1:], 2, 4, ["begin at"], id="not before"),
        pytest.param(FOUR[1:], 3, 4.5, ["end at"], id="not after"),
        pytest.param([], 3, 4, ["no records"], id="no records"),
    ],
)
def test_a_pack_says_where_its_period_is_not_proven(records: Any, begin: float, end: float, phrases: list[str]) -> None:
    scope = {name: f"{at(hour):%Y-%m-%dT%H:%M:%SZ}" for name, hour in (("from", begin), ("to", end))}
    chains = [audit.Chain(STACK, tuple(records), genesis(STACK))]
    assert all(phrase in text for phrase, text in zip(phrases, audit.open_ends(chains, scope), strict=True))
    assert not list(audit.open_ends(chains, None))
    assert chains[0].head == (head_of(FOUR[-1].spec) if records else genesis(STACK))


def test_a_pack_has_its_scope_and_only_chains_with_records() -> None:
    files = trails.pack({STACK: FOUR[1:], "ledger": []}, {}, "", NOW, {"tier": "UAT"}, {"more.txt": b"x"})
    assert (audit.scope_of(files), audit.check(files), files["more.txt"]) == ({"tier": "UAT"}, (), b"x")
    assert [(each.stack, each.after) for each in audit.chains_of(files, hold=lambda record: record)] == [
        (STACK, head_of(FOUR[0].spec))
    ]
    plain = trails.pack({}, {}, "", NOW)
    assert audit.scope_of(plain) is None
    assert "scope" not in json.loads(plain[audit.MANIFEST])


RECORDS = audit.records_file(STACK)


def damaged(changes: dict[str, bytes | None]) -> dict[str, bytes]:
    files = trails.pack({STACK: FOUR}, {}, "", NOW) | changes
    return {name: content for name, content in files.items() if content is not None}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({audit.SIGNATURE: b"signed"}, []),
        ({"more.txt": b""}, ["Misnamed"]),
        ({audit.REPORT: None}, ["Gap"]),
        ({audit.REPORT: b"all is well"}, ["Edited"]),
        ({RECORDS: b"".join(audit.json_lines(each.dump() for each in FOUR[:3]))}, ["Edited", "CutOff"]),
    ],
)
def test_the_flaws_of_a_pack(changes: Any, expected: list[str]) -> None:
    assert flaws(audit.check(damaged(changes))) == expected


@pytest.mark.parametrize(
    ("changes", "phrase"),
    [
        ({audit.MANIFEST: None}, "not an evidence pack"),
        ({audit.MANIFEST: b"[]"}, "cannot be read"),
        ({audit.MANIFEST: b'{"format": "v9"}'}, "^manifest.json: format is 'v9'"),
        ({RECORDS: None}, "payments.jsonl is missing"),
        ({RECORDS: b"{}"}, "line 1, is not an audit record"),
    ],
)
def test_what_is_no_pack_is_refused(changes: Any, phrase: str) -> None:
    with pytest.raises(audit.InvalidPack, match=phrase):
        audit.check(damaged(changes))


def test_the_records_of_a_change_include_its_promotions_in_all_stacks() -> None:
    own = chain(about("all", kind="ChangeRequest", within=ROOT), about("rule", changeName="all"), stack=ROOT)
    others = chain("a", about("a", "Applied", changeName=f"{ROOT}/all"), about("b", changeName="all"), "all-2")
    assert audit.records_of_change([*others, *own], ROOT, "all") == (own[0], others[0], own[1], others[1])


def version(generation: int, kind: str = "Environment", name: str = "uat", stays: int = 0, **spec: Any) -> Any:
    facts = {"generation": generation, "spec": spec} | ({"staysInForce": stays} if stays else {})
    return about(name, "RulesChanged", kind, f"generation/{generation}", **facts)


def took_effect(generation: int, replaces: int) -> Any:
    return about("uat", "TookEffect", "Environment", f"generation/{generation}", replaces=replaces)


def decided(person: str, action: str = "Approved", generation: int = 1, name: str = "uat", **facts: Any) -> Any:
    facts = {"by": person, "role": "cab", "generation": generation, **facts}
    return about(name, action, "Environment", f"{person}/{action}", **facts)


def baseline(count: int | None = 1, tier: str = "UAT", name: str = "baseline") -> Any:
    return version(1, name=name, tier=tier, governance={"approvals": [{"role": "cab", "count": count}]})


@pytest.mark.parametrize(("hour", "expected"), [(0.5, []), (1, [1]), (3, [2]), (4, [3]), (5, [])])
def test_an_edit_that_waits_for_approval_is_not_in_force(hour: float, expected: list[int]) -> None:
    deleted = about("uat", "RulesChanged", "Environment", DELETED_RULE_KEY)
    records = chain(version(1), version(2), version(3, stays=2), took_effect(3, 2), deleted)
    assert numbers(rules_on(records[::-1], at(hour))) == expected


def values(digest_of: str, generation: int = 1, uid: str = "uid-uat", kind: str = "Identities") -> Any:
    row = {"uid": uid, "generation": generation, "planDigest": digest(digest_of)}
    return about(kind, "RulesChanged", kind, "generation/1", generation=1, baselines=[row])


UAT = version(1, tier="UAT")
FREEZE = {"reason": "Year end", "timeZone": "UTC", "start": "2026-12-01T00:00:00", "end": "2026-12-09T00:00:00"}
LIFTED = {"lift": {"reason": "it is over"}, "override": {"approvals": [{"role": "cab", "count": 2}]}}
TRAIN = {"train": {"calendar": "trains", "name": "t1"}}
GOVERNED = {"tier": "UAT", "governance": {"approvals": [{"role": "cab"}]}}
DELETED_BASELINE = about("baseline", "RulesChanged", "Environment", DELETED_RULE_KEY, spec=GOVERNED)
IN_FORCE, LACKED = "in force", "not approved: lacked 1 of cab"


def freeze(generation: int = 1, **spec: Any) -> Any:
    return version(generation, "FreezeWindow", **FREEZE | spec)


@pytest.mark.parametrize(
    ("entries", "state"),
    [
        pytest.param([UAT, decided("ann", "Refused")], IN_FORCE, id="no governance"),
        pytest.param([UAT, baseline(tier="Production")], IN_FORCE, id="that of another tier"),
        pytest.param([UAT, baseline(), DELETED_BASELINE], IN_FORCE, id="that of a deleted environment"),
        pytest.param([UAT, baseline(None)], LACKED, id="not approved"),
        pytest.param([UAT, baseline(), decided("ann")], IN_FORCE, id="approved"),
        pytest.param([UAT, baseline(2), baseline(1, name="b"), decided("ann")], LACKED, id="the strictest counts"),
        pytest.param([UAT, baseline(), decided("ann", role="qa")], LACKED, id="in another role"),
        pytest.param([UAT, baseline(), decided("ann", generation=2)], LACKED, id="another version"),
        pytest.param([UAT, baseline(), decided("ann", name="production")], LACKED, id="another rule"),
        pytest.param([UAT, baseline(), decided("ann"), decided("ann", "Withdrawn")], LACKED, id="withdrawn"),
        pytest.param([UAT, baseline(), decided("ann"), decided("ann", "Deferred")], LACKED, id="deferred"),
        pytest.param([UAT, baseline(), *"abcdef", decided("ann")], IN_FORCE, id="approved in that second"),
        pytest.param([UAT, baseline(), *"abcdefg", decided("ann")], LACKED, id="approved later"),
        pytest.param([UAT, baseline(), decided("ann"), decided("bob", "Refused")], "rejected", id="rejected"),
        pytest.param([version(1, "ReleaseCalendar"), baseline()], LACKED, id="a calendar"),
        pytest.param([version(1, "ChangeSystem"), baseline()], LACKED, id="a change system"),
        pytest.param([version(1, "Notifier"), baseline()], IN_FORCE, id="a notifier needs none"),
        pytest.param([values("a"), baseline()], "in force where the baseline is approved", id="values of the chart"),
        pytest.param([values("a")], IN_FORCE, id="those without governance"),
        *(
            pytest.param([UAT, baseline(), decided("ann", planDigest=digest("a")), *later], state, id=name)
            for name, later, state in (
                ("the chart has changed since", [values("a"), values("b", kind="GitServers")], LACKED),
                ("approved with the new values", [values("b"), values("a", kind="GitServers")], IN_FORCE),
                ("they came before this version", [values("b", 0)], IN_FORCE),
                ("they are about another baseline", [values("b", uid="uid-other")], IN_FORCE),
            )
        ),
        pytest.param(
            [UAT, *"abcdefg", version(2, stays=1)], "in force; version 2 was not approved", id="an edit waits"
        ),
        pytest.param([UAT, *"abcdefgh", version(2, stays=1)], IN_FORCE, id="it came later"),
        pytest.param([UAT, version(2, name="production", stays=1)], IN_FORCE, id="it is of another rule"),
        pytest.param(
            [UAT, baseline(), version(2, stays=1), version(3, stays=1, tier="UAT"), decided("ann", generation=3)],
            IN_FORCE,
            id="an edit that undoes another",
        ),
        pytest.param([freeze(), baseline()], IN_FORCE, id="a new freeze"),
        pytest.param([freeze(start="2026-12-05T00:00:00")], IN_FORCE, id="one that is to come"),
        pytest.param([freeze(2, end="2026-12-01T01:00:00"), baseline()], LACKED, id="an edited freeze"),
        pytest.param([freeze(end="2026-12-01T01:00:00")], "ended", id="one that has ended"),
        pytest.param([freeze(2, **TRAIN), baseline()], "in force for train t1", id="the hold of a train"),
        pytest.param([freeze(**TRAIN, lift=LIFTED["lift"])], "lifted", id="a lifted hold"),
        pytest.param([freeze(**LIFTED), decided("ann"), decided("bob")], "lifted", id="a lifted freeze"),
        pytest.param([freeze(**LIFTED), decided("ann"), decided("bob", "Withdrawn")], IN_FORCE, id="its lift waits"),
        pytest.param([freeze(timeZone=None)], IN_FORCE, id="one that cannot be read"),
    ],
)
def test_whether_a_version_of_a_rule_was_in_force(entries: list[Any], state: str) -> None:
    records = chain(*entries)
    found = rule_version(records[0], records, at(9))
    assert found.state.removesuffix(": nothing could be promoted under it") == state
    assert found.is_in_force is (state not in (LACKED, "rejected"))
    assert found.is_over is (state in ("ended", "lifted"))


def test_an_approved_edit_shows_what_differs_from_the_version_that_it_replaced() -> None:
    edits = (version(number, stays=1, soak=f"{number}h") for number in (2, 3))
    records = chain(decided("bob"), version(1, soak="1h"), *edits, decided("ann", generation=3), took_effect(3, 1))
    records += chain(about("other", "TookEffect", "Environment", "generation/1"))
    first, found = (rule_version(records[index], records, at(9)) for index in (1, 3))
    assert (found.since, found.generation, found.approvers) == (at(6), 3, ("ann (cab)",))
    assert ["1h" in each and "3h" in each for each in found.changes] == [True]
    assert (first.since, first.changes) == (at(2), ())
    records = chain(version(1, soak="1h"), version(2, soak="2h"), version(3, stays=2, soak="3h"), took_effect(3, 2))
    assert "2h" in rule_version(records[2], records, at(9)).changes[0]
    (record,) = chain(about("uat", "RulesChanged", diff=[{"path": "soak", "from": "1h", "to": "2h"}]))
    direct = rule_version(record, [record], at(9))
    assert (len(direct.changes), direct.generation) == (1, None)
