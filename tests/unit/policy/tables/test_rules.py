"""What the approval of a rule covers, and how the last approved version is kept and compared."""

import json
from dataclasses import replace
from functools import reduce

import pytest

from lockflight.api.identities import Identities
from lockflight.api.in_force import InForce
from lockflight.formats import spellings
from lockflight.policy.approvals.decisions import new_rule_approvals, questions
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.audit.rule_edits import rule_spec_as_written
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.rules.approved_versions import (
    RuleChange,
    baseline_digest,
    changes_since_approval,
    field_changes,
    identities_approved_with,
    last_approved_spec,
    rule_digest,
    rule_status,
    rule_statuses,
    with_metrics_servers,
)
from lockflight.policy.rules.repairs import Repair
from tests.unit.policy.builders import EVERYBODY, ROOT, approval, calendar, digest, environment, world
from tests.unit.policy.tables.cases import with_spec, with_status

BASELINE = environment(namespace=ROOT, governance={"approvals": [{"role": "cab"}]}, soak="1h")
NOBODY, ROBOTS = Identities(), Identities(programs=("robot-*",))


def test_a_baseline_covers_the_identities_and_the_git_servers():
    with_server = with_status(BASELINE, git_servers=("git",))
    assert (
        len(
            {baseline_digest(BASELINE, NOBODY), baseline_digest(BASELINE, ROBOTS), baseline_digest(with_server, NOBODY)}
        )
        == 3
    )


@pytest.mark.parametrize(
    ("earlier", "now", "needs_approval"),
    [
        ([], ["a"], False),
        ([[]], ["a"], False),
        ([["a"]], ["a"], False),
        ([["a"]], ["b"], True),
        ([["a"]], [], True),
        ([["a"], ["b"]], ["c"], True),
    ],
)
def test_the_rules_of_a_baseline_cover_all_metrics_servers_but_the_first(earlier, now, needs_approval):
    before = reduce(with_metrics_servers, earlier, BASELINE)
    after = with_metrics_servers(before, now)
    assert (baseline_digest(before, NOBODY) != baseline_digest(after, NOBODY)) is needs_approval


def test_the_digest_of_a_rule_does_not_follow_decisions_on_other_content():
    current = rule_digest(BASELINE)
    for entries in (
        (approval("a", plan_digest=digest("x")),),
        (approval("a", plan_digest=digest("x")), approval("b", plan_digest=current)),
    ):
        assert rule_digest(with_status(BASELINE, approvals=entries)) == current
    assert len({current, rule_digest(BASELINE, ["uat"]), rule_digest(BASELINE, [])}) == 3


def test_identities_are_approved_only_with_the_digest_that_has_them():
    shown = with_status(BASELINE, identities=ROBOTS)
    assert identities_approved_with(shown, baseline_digest(shown, ROBOTS)) == ROBOTS
    for rule in (shown, BASELINE, calendar()):
        assert identities_approved_with(rule, baseline_digest(shown, NOBODY)) == NOBODY


def test_the_last_approved_version_is_kept_as_it_was_written_until_another_is_approved():
    kept = last_approved_spec(BASELINE, "older", approved=True, digest=None)
    assert json.loads(kept).keys() == {"tier", "changeControl", "governance", "soak"}
    edited = with_status(with_spec(BASELINE, soak="2h"), approved_spec=kept)
    assert last_approved_spec(edited, kept, approved=False, digest=None) == kept
    assert (changes_since_approval(edited), changes_since_approval(BASELINE)) == (
        (RuleChange("/soak", "1h", "2h"),),
        None,
    )
    assert "timeZone" in json.loads(last_approved_spec(calendar(), None, approved=True, digest=None))


@pytest.mark.parametrize(
    ("old", "new", "changes"),
    [
        (["a", "b"], ["b", "c"], [("/x/0", "a", None), ("/x/1", None, "c")]),
        ([1, 2], [2, 1], [("/x", "[1, 2]", "[2, 1]")]),
        (None, ["ä"], [("/x", None, '["ä"]')]),
        (["a"], None, [("/x", '["a"]', None)]),
    ],
)
def test_approvers_of_rules_see_the_entries_of_a_list_that_change(old, new, changes):
    assert list(field_changes("/x", old, new)) == [RuleChange(*each) for each in changes]


@pytest.mark.parametrize(("is_governed", "is_kept"), [(True, True), (True, False), (False, True)])
def test_a_governed_baseline_is_also_counted_with_the_identities_that_were_last_approved(is_governed, is_kept):
    status = {
        "governance": BASELINE.spec.governance if is_governed else None,
        "approved_spec": "{}" if is_kept else None,
    }
    before = [
        new_rule_approvals(with_status(rule, **status), (), "").approved_persons for rule in (BASELINE, calendar())
    ]
    assert (before[0] is not None, before[1]) == (is_governed and is_kept, None)


def test_each_of_the_rules_of_a_promotion_is_approved_by_its_own_digest():
    s = world(environment=environment(governance={"approvals": [{"role": "cab"}]}), calendar=calendar())
    assert [each.digest for each in rule_statuses(s)] == [
        rule_digest(s.environment, ["uat"]),
        rule_digest(s.objects.calendar),
    ]


@pytest.mark.parametrize("order", [("current", "former"), ("former", "current")])
def test_the_first_decision_on_a_rule_chooses_between_its_current_and_its_former_spelling(order):
    rule = environment(data={"allowed": ["Anonymized"]})
    digests = {
        "current": rule_digest(rule),
        "former": canonical_digest(spellings.former("Environment.spec", rule_spec_as_written(rule))),
    }
    earlier = approval("a", generation=0, plan_digest=digests[order[1]])
    entries = (
        earlier,
        approval("a", plan_digest=digest("other")),
        *(approval("a", plan_digest=digests[each]) for each in order),
    )
    assert rule_digest(with_status(rule, approvals=entries)) == digests[order[0]] != digests[order[1]]


def test_the_rights_of_a_rules_approver_are_not_checked_again_once_it_is_in_force():
    rule = environment(governance={"approvals": [{"role": "cab"}]})
    content = rule_digest(rule, ["uat"])
    pending = with_status(rule, approvals=(approval("gus", plan_digest=content),))
    sealed = with_status(pending, in_force=InForce(generation=1, plan_digest=content, approvals=(0,), independent=True))
    assert "gus" in {each.user for each in questions(world(environment=pending))}
    assert "gus" not in {each.user for each in questions(world(environment=sealed))}


@pytest.mark.parametrize("is_applied", [True, False])
def test_a_repair_relies_on_the_last_approved_baseline_only_while_its_identities_still_apply(is_applied):
    content = baseline_digest(BASELINE, ROBOTS)
    baseline = with_status(
        BASELINE,
        governance=BASELINE.spec.governance,
        approved_spec=json.dumps({"identities": ROBOTS.as_written()}),
        approvals=(approval("gus", plan_digest=content),),
        in_force=InForce(generation=1, plan_digest=content, approvals=(0,), independent=True),
    )
    persons = Persons(NOBODY, (Persons(ROBOTS),) if is_applied else ())
    s = world(environment=environment(governance=BASELINE.spec.governance), rights=replace(EVERYBODY, persons=persons))
    assert not rule_status(s, s.effective, baseline, None).approved
    assert rule_status(s, s.effective, baseline, Repair.ROLLBACK).approved is is_applied
