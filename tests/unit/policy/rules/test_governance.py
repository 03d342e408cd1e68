"""Gate Rules: edited rules apply only once approved by people who cannot deliver releases.

No rule here has ``status.inForce``, as before the operator has sealed a first approval.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import Approval
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.policy.approvals.decisions import pattern_approvals
from lockflight.policy.approvals.required import Count, RuleObject, required_rule_approvals
from lockflight.policy.approvals.rights import Question, Rights
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.rules.approved_versions import rule_digest, rule_statuses
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import EVERYBODY, FIVE, ROOT, STACK, environment, meta, verdict, world
from tests.unit.policy.catalog import PRODUCTION as WITH_CATALOG
from tests.unit.policy.catalog import standard

TWO = {"approvals": [{"role": "board", "count": 2}]}
UPSTREAM = ("uat",)


def approved(rule: Any, *people: str, promotes_from: Sequence[str] | None = None, decision: str = "Approved") -> Any:
    """The rule with approvals of its current version."""
    entries = [
        Approval.model_validate(
            {
                "role": "board",
                "decision": decision,
                "by": who,
                "generation": rule.metadata.generation,
                "planDigest": rule_digest(rule, promotes_from),
            }
        )
        for who in people
    ]
    return _with(rule, approvals=(*rule.status.approvals, *entries))


def _with(rule: Any, **status: Any) -> Any:
    return rule.model_copy(update={"status": rule.status.model_copy(update=status)})


def edited(rule: Any, by: str, **spec: Any) -> Any:
    """The rule after an edit of its spec, with an unchanged status."""
    raw = rule.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True)
    raw["spec"] |= spec
    for key in [key for key, value in raw["spec"].items() if value is None]:
        del raw["spec"][key]
    raw["metadata"]["generation"] = rule.metadata.generation + 1
    raw["metadata"]["annotations"]["lockflight.dev/editors"] = by
    return type(rule).model_validate(raw)


def baseline(**spec: Any) -> Environment:
    return environment("base-production", "Production", ROOT, **{"governance": TWO, **spec})


BASE = approved(baseline(), "ann", "ben")
HERE = approved(FIVE[-1], "ann", "ben", promotes_from=UPSTREAM)


def governed(here: Environment = HERE, base: Environment | None = BASE, **given: Any) -> PartialInput:
    stack = (*FIVE[:-1], here)
    found = merge_baseline(here, base, given.pop("stack", stack))
    return world(environment=here, stack_environments=stack, effective=found, **given)


def rules(s: PartialInput) -> Verdict:
    return verdict("Rules", s)


def freeze(generation: int = 1, **spec: Any) -> FreezeWindow:
    body = {"reason": "year end", "timeZone": "UTC", "start": "2030-12-18T18:00:00", **spec}
    return FreezeWindow.model_validate({"metadata": meta("year-end", ROOT, generation=generation), "spec": body})


def test_the_gate_is_open_while_all_rules_are_approved() -> None:
    assert rules(governed()).open


def test_without_governance_nothing_needs_approval() -> None:
    assert rules(world()).open
    assert rule_statuses(world()) == ()


def test_missing_approvals_are_listed_with_the_command_to_approve() -> None:
    found = rules(governed(here=FIVE[-1]))
    assert (found.reason, found.open) == ("RuleApprovalsMissing", False)
    assert "Environment payments/production needs 2 approvals from board" in found.message
    digest = rule_digest(FIVE[-1], UPSTREAM)
    command = f"lockflight -n payments rule approve lfenv/production --role board --generation 1 --plan {digest}"
    (step,) = found.steps
    assert (step.who, step.command, found.is_behind_blockers) == ("board", command, True)
    assert step.kubectl == (
        "kubectl patch lfenv production -n payments --subresource=status --type=json -p "
        '\'[{"op":"add","path":"/status/approvals/-","value":{"role":"board","decision":"Approved",'
        f'"generation":1,"planDigest":"{digest}"}}}}]\''
    )


@pytest.mark.parametrize(
    ("name", "s"),
    [
        ("the environment", governed(here=edited(HERE, "jo", soak="1h"))),
        ("its baseline", governed(base=edited(BASE, "jo", soak="1h"))),
        ("a baseline that nobody approved", governed(base=baseline())),
        ("a freeze", governed(freezes=(freeze(generation=2),))),
    ],
)
def test_without_a_version_in_force_an_edit_closes_the_gate(name: str, s: PartialInput) -> None:
    assert rules(s).reason == "RuleApprovalsMissing", name


def test_a_new_freeze_applies_without_approval() -> None:
    assert rules(governed(freezes=(freeze(),))).open


def test_an_edited_freeze_closes_the_gate_even_if_it_selects_nothing_now() -> None:
    narrowed = freeze(generation=2, environments={"tiers": ["UAT"]})
    assert not rules(governed(freezes=(narrowed,))).open
    assert rules(governed(freezes=(approved(narrowed, "ann", "ben"),))).open


def test_an_edit_voids_approvals_even_if_it_is_reverted() -> None:
    there_and_back = edited(edited(HERE, "jo", soak="1h"), "jo", soak=None)
    assert rule_digest(there_and_back, UPSTREAM) == rule_digest(HERE, UPSTREAM)
    assert not rules(governed(here=there_and_back)).open


def test_a_change_of_upstream_environments_needs_approval() -> None:
    without_uat = tuple(e for e in FIVE[:-1] if e.metadata.name != "uat")
    found = merge_baseline(HERE, BASE, (*without_uat, HERE))
    assert found.promotes_from == ("system-test",)
    assert not rules(replace(governed(), effective=found)).open


@pytest.mark.parametrize("by", ["jo@example", "JO@EXAMPLE"])
def test_the_creator_of_a_rule_cannot_approve_it(by: str) -> None:
    found = rules(governed(here=approved(FIVE[-1], "ann", by, promotes_from=UPSTREAM)))
    assert f"{by} (board) is the creator of the rule" in found.message


def test_an_editor_of_a_rule_cannot_approve_it() -> None:
    changed = approved(edited(HERE, "ann", soak="1h"), "ann", "ben", promotes_from=UPSTREAM)
    assert "ann (board) is an editor of the rule" in rules(governed(here=changed)).message


def test_a_rejection_closes_the_gate_until_the_rule_is_edited() -> None:
    found = rules(governed(here=approved(HERE, "eve", promotes_from=UPSTREAM, decision="Rejected")))
    assert found.reason == "RulesRejected"
    assert "rejected by eve" in found.message


def test_a_rule_without_a_recorded_creator_closes_the_gate() -> None:
    anonymous = HERE.model_copy(update={"metadata": HERE.metadata.model_copy(update={"annotations": {}})})
    assert "its creator is not recorded" in rules(governed(here=anonymous)).message


class Answers(Rights):
    """In one namespace everybody may create releases, or has left every role; elsewhere all is well."""

    def __init__(self, *, releasing: str = "", left: str = "") -> None:
        super().__init__()
        object.__setattr__(self, "places", (releasing, left))

    def may(self, question: Question) -> bool | None:
        releasing, left = self.places  # type: ignore[attr-defined]
        if question.namespace == releasing and question.verb == "create":
            return True
        return question.namespace != left and EVERYBODY.may(question)


@pytest.mark.parametrize(
    ("rights", "says"),
    [
        (Answers(releasing=STACK), "may create releases or promotions in payments"),
        (Answers(releasing=ROOT), "may create releases or promotions in lockflight-system"),
        (Answers(left=STACK), "does not hold approve on approvalroles/board"),
        (Rights(), "could not be checked"),
    ],
)
def test_the_rights_of_approvers_are_checked_again(rights: Rights, says: str) -> None:
    found = rules(governed(rights=rights))
    assert found.reason == "RuleApprovalsMissing"
    assert says in found.message


def test_removing_governance_needs_the_approvals_that_it_required() -> None:
    in_force = _with(BASE, governance=BASE.spec.governance)
    taken = edited(in_force, "jo", governance=None)
    assert required_rule_approvals(merge_baseline(HERE, taken, FIVE)) == BASE.spec.governance.approvals
    assert not rules(governed(base=taken)).open
    lowered = edited(in_force, "jo", governance={"approvals": [{"role": "board", "count": 1}]})
    assert not rules(governed(base=approved(lowered, "ann"))).open
    assert rules(governed(base=approved(lowered, "ann", "ben"))).open


@pytest.mark.parametrize(
    ("mine", "problem"),
    [
        (
            {"approvals": [{"role": "board", "count": 1}]},
            "governance.approvals[board].count is 1: must be at least 2",
        ),
        ({"approvals": [{"role": "board", "count": 3}]}, ""),
        ({"approvals": [{"role": "risk", "count": 1}]}, ""),
    ],
)
def test_a_stack_can_only_require_more_approvals_than_its_baseline(mine: dict[str, Any], problem: str) -> None:
    found = merge_baseline(environment("production", governance=mine), BASE, FIVE)
    assert [p for p in found.problems if "governance" in p] == ([f"spec.{problem}"] if problem else [])
    assert {need.role: need.count for need in required_rule_approvals(found)}["board"] >= 2


def test_governance_without_a_baseline_is_a_problem() -> None:
    found = merge_baseline(environment("production", governance=TWO), None, FIVE)
    assert found.problems == ("spec.governance is given: must be absent unless the baseline of the tier sets it",)


def test_approvers_of_a_standard_change_cannot_deliver_releases() -> None:
    here = approved(WITH_CATALOG, "ann", "ben", promotes_from=UPSTREAM)
    # A stack can accept standard changes only if its baseline does.
    base = approved(baseline(changeControl={"standard": {"catalog": [{"role": "cab", "count": 2}]}}), "ann", "ben")
    given = {"here": here, "base": base, "standard_change": standard("alice@example", "bob@example")}
    delivering = governed(**given, rights=Answers(releasing=STACK))
    assert "may create releases or promotions in payments" in str(_pattern(delivering))
    assert "may create" not in str(_pattern(governed(**given)))


def test_an_unsealed_approval_of_a_standard_change_ends_when_the_approver_loses_the_role() -> None:
    s = world(
        environment=WITH_CATALOG, standard_change=standard("alice@example", "bob@example"), rights=Answers(left=STACK)
    )
    assert "does not hold approve on approvalroles/cab" in str(_pattern(s))


def _pattern(s: PartialInput) -> Count:
    assert s.objects.standard_change is not None
    assert s.effective is not None
    assert s.effective.spec.change_control is not None
    assert s.effective.spec.change_control.standard is not None
    needs = s.effective.spec.change_control.standard.catalog
    return pattern_approvals(s.objects.standard_change, needs, s.stack, s.effective).count(s.observed.rights)


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["ann", "ben", "jo@example", "eve"]),
            st.sampled_from(["Approved", "Rejected", "Withdrawn"]),
            st.booleans(),
        ),
        max_size=8,
    )
)
def test_the_gate_is_open_only_if_two_other_people_approve_the_current_version(
    said: list[tuple[str, str, bool]],
) -> None:
    rule: RuleObject = FIVE[-1]
    for who, decision, bound in said:
        seen = rule if bound else edited(rule, "somebody", soak="9h")
        entry = approved(seen, who, promotes_from=UPSTREAM, decision=decision).status.approvals[-1]
        rule = _with(rule, approvals=(*rule.status.approvals, entry))
    last = {who: (decision, bound) for who, decision, bound in said}
    standing = {who for who, word in last.items() if word == ("Approved", True)} - {"jo@example"}
    rejected = any(decision == "Rejected" and bound for _, decision, bound in said)
    assert rules(governed(here=rule)).open is (len(standing) >= 2 and not rejected)
