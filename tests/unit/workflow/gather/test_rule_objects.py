"""When a version of a rule comes into force, what its status says, and which train a release gets."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.common import RoleCount, find
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_written
from lockflight.api.standardchange import StandardChange
from lockflight.policy.approvals.rights import Question
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.rules import approvals as rule_objects
from lockflight.workflow.runtime.keys import Key, key_of
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import Installation, cases, standard_change, with_meta, with_status


def governance(role: str = "cab") -> dict[str, Any]:
    return {"approvals": [{"role": role, "count": 1}]}


BASELINE = b.environment("baseline", namespace=b.ROOT, governance=governance())
OWN = b.environment(promotesFrom=[])
CALENDAR = {"calendarRef": {"name": "four-weekly"}}


class Rules(Installation):
    """By default, the baseline of production requires one approval of role cab for every rule."""

    def __init__(self, *objects: Any) -> None:
        super().__init__(*(objects or (BASELINE, OWN)))

    def now(self, rule: Any) -> Any:
        return self.store.find(key_of(rule))

    def effective(self, environment: Environment = OWN) -> Any:
        return effective_environment(self.deps, self.now(environment))

    async def judge(self, rule: Any, problem: str = "") -> Any:
        """Write the status of a rule, as its controller does."""
        rule = self.now(rule) or self.put(rule)
        if isinstance(rule, Environment):
            fields, conditions = await rule_objects.environment_approvals(self.deps, rule, self.effective(rule))
        else:
            fields, conditions = await rule_objects.freeze_or_calendar_approvals(self.deps, rule, problem)
        return self.put(with_status(rule, **fields, conditions=conditions))

    async def decide(self, rule: Any, by: str = "alice@example", *decision: str, problem: str = "") -> Any:
        rule = await self.judge(rule, problem)
        entry = b.approval(by, *decision, generation=rule.metadata.generation, plan_digest=rule.status.plan_digest)
        return await self.judge(self.put(with_status(rule, approvals=(*rule.status.approvals, entry))), problem)

    def edit(self, rule: Any, **spec: Any) -> Any:
        raw = self.now(rule).dump()
        return self.put({**raw, "spec": {key: v for key, v in (raw["spec"] | spec).items() if v is not None}})

    def make_unreadable(self, namespace: str, kind: str = "Environment") -> None:
        self.store.unreadable_objects[Key(kind, namespace, "broken")] = "it is invalid"


async def in_force() -> Rules:
    site = Rules()
    await site.decide(BASELINE)
    await site.decide(OWN)
    return site


def says(rule: Any) -> tuple[str, str, int | None]:
    """Status and reason of condition Approved, and the generation in force."""
    approved = find(rule.status.conditions, "Approved")
    assert approved is not None
    return approved.status, approved.reason, rule.status.in_force and rule.status.in_force.generation


def message(rule: Any) -> str:
    return str(rule.status.conditions[0].message)


MISSING, APPROVED = "RuleApprovalsMissing", ("True", "Approved", 1)
EDITS = {
    "environment": (OWN, {"timeout": "9m"}),
    "baseline": (BASELINE, {"timeout": "9m"}),
    "calendar": (b.calendar(), {"timeZone": "UTC"}),
}


@cases("rule, edit", EDITS)
async def test_a_version_is_in_force_from_its_approval_until_that_of_the_next(rule: Any, edit: Any) -> None:
    site = Rules()
    new = await site.judge(rule)
    assert (says(new), new.status.approved_spec) == (("False", MISSING, None), None)
    assert (new.status.missing_approvals, bool(new.status.how_to_approve)) == ((RoleCount(role="cab", count=1),), True)
    assert new.status.approvals_summary
    assert "no release may enter" in message(new)

    first = await site.decide(rule)
    assert (says(first), first.status.missing_approvals, first.status.how_to_approve) == (APPROVED, (), None)
    assert first.status.uncounted_approvals == ()

    edited = await site.judge(site.edit(rule, **edit))
    assert (says(edited), edited.spec) == (("False", MISSING, 1), first.spec)
    assert "version 1 stays in force" in message(edited)

    second = await site.decide(rule)
    assert (says(second), second.spec) == (("True", "Approved", 2), as_written(edited).spec)


@cases("rule, edit", EDITS)
async def test_an_edit_that_is_undone_needs_no_approval_but_can_get_one(rule: Any, edit: Any) -> None:
    site = Rules()
    await site.decide(rule)
    await site.judge(site.edit(rule, **edit))
    assert says(await site.judge(site.edit(rule, **{key: rule.dump()["spec"].get(key) for key in edit}))) == APPROVED
    assert says(await site.decide(rule, "bob@example")) == ("True", "Approved", 3)


@cases("rule, edit", EDITS)
async def test_a_rejected_edit_leaves_the_approved_version_in_force(rule: Any, edit: Any) -> None:
    site = Rules()
    await site.decide(rule)
    rejected = await site.decide(site.edit(rule, **edit), "bob@example", "cab", "Rejected", problem="it is wrong")
    assert (says(rejected), rejected.status.how_to_approve) == (("False", "RulesRejected", 1), None)
    assert "version 1 stays in force" in message(rejected)


@cases("rule", {name: (rule,) for name, (rule, _) in EDITS.items()})
async def test_a_rule_without_a_recorded_creator_is_never_in_force(rule: Any) -> None:
    site = Rules()
    anonymous = await site.decide(site.put(with_meta(rule, annotations={})))
    assert (says(anonymous), anonymous.status.approved_spec) == (("False", MISSING, None), None)


@cases(
    "rule, edit, problem",
    {
        "an environment names a missing calendar": (OWN, CALENDAR, "does not exist"),
        "a baseline names a missing calendar": (BASELINE, CALENDAR, "does not exist"),
        "an environment names a missing upstream": (OWN, {"promotesFrom": ["nowhere"]}, "nowhere"),
        "a calendar is invalid": (b.calendar(), {"timeZone": "UTC"}, "it is wrong"),
    },
)
async def test_an_edit_that_would_close_an_environment_does_not_come_into_force(
    rule: Any, edit: Any, problem: str
) -> None:
    site = await in_force()
    await site.decide(b.calendar("other"))
    await site.decide(rule, "carla@example")
    edited = await site.decide(site.edit(rule, **edit), problem=problem)
    assert says(edited) == ("False", "EditInvalid", 1)
    assert "version 2 has to be corrected" in message(edited)
    assert problem in message(edited)


async def test_a_problem_that_the_version_in_force_has_too_does_not_hold_up_an_edit() -> None:
    site = Rules(b.environment("baseline", namespace=b.ROOT, governance=governance(), **CALENDAR))
    await site.decide(BASELINE)
    assert says(await site.decide(site.edit(BASELINE, timeout="9m"))) == ("True", "Approved", 2)
    site = Rules(BASELINE, b.environment(promotesFrom=["nowhere"]))
    await site.decide(OWN)
    assert says(await site.decide(site.edit(OWN, timeout="9m"))) == ("True", "Approved", 2)
    assert says(await site.judge(await site.decide(b.calendar()), "it is wrong")) == APPROVED


async def _withdraws(site: Rules) -> None:
    await site.decide(OWN, "alice@example", "cab", "Rejected")


async def _requires_more(site: Rules) -> None:
    site.edit(BASELINE, governance=governance("security"))
    await site.decide(BASELINE)
    await site.decide(BASELINE, "sam@example", "security")


@cases(
    "event, words",
    {
        "the baseline requires another role": (_requires_more, "no planned release may enter"),
        "its approval was withdrawn": (_withdraws, "no release may enter"),
    },
)
async def test_a_version_that_loses_its_approval_stops_releases(event: Any, words: str) -> None:
    site = await in_force()
    await event(site)
    assert words in message(await site.judge(OWN))
    assert words in message(await site.judge(site.edit(OWN, timeout="9m")))


async def test_an_approval_is_sealed_only_with_a_role_that_is_held_at_that_moment() -> None:
    site = Rules()
    await site.decide(BASELINE)
    await site.decide(b.calendar())
    site.cluster.leavers.add("alice@example")
    assert (await site.decide(OWN)).status.in_force is None


async def test_whoever_releases_in_any_governed_stack_cannot_approve_a_rule_of_the_platform() -> None:
    site = Rules(BASELINE, *(with_meta(OWN, namespace=f"stack-{n}") for n in range(40)))
    may = site.cluster.may

    async def releases_in_the_last(*question: Any, fresh: bool = True) -> bool:
        is_releaser = (question[0], *question[4:6]) == ("alice@example", "releases", "stack-39")
        return is_releaser or await may(*question, fresh=fresh)

    site.cluster.may = releases_in_the_last
    for rule in (BASELINE, b.calendar(namespace=b.ROOT)):
        assert (await site.decide(rule)).status.in_force is None
        assert says(await site.decide(rule, "bob@example")) == APPROVED


@cases(
    "tier, is_approved, rule, needs_security",
    {
        "an approved environment": ("Production", True, BASELINE, True),
        "one that nobody has approved": ("Production", False, BASELINE, False),
        "one of another tier": ("UAT", True, BASELINE, False),
        "a calendar": ("Production", True, b.calendar(), True),
        "a calendar of another stack": ("Production", True, b.calendar(namespace="other"), False),
    },
)
async def test_an_environment_adds_its_roles_to_edits(
    tier: str, is_approved: bool, rule: Any, needs_security: bool
) -> None:
    uat = b.environment("uat", "UAT", b.ROOT, governance=governance())
    site = Rules(BASELINE, uat, OWN, with_meta(OWN, namespace="other"))
    await site.decide(rule)
    strict = site.put(b.environment("strict", tier, promotesFrom=[], governance=governance("security")))
    if is_approved:
        await site.decide(strict)
        assert says(await site.decide(strict, "sam@example", "security")) == APPROVED
    edited = await site.decide(site.edit(rule, **EDITS["baseline" if rule is BASELINE else "calendar"][1]))
    assert says(edited)[2] == (1 if needs_security else 2)


async def test_the_first_version_of_a_shared_rule_needs_the_roles_of_all_stacks() -> None:
    site = Rules(BASELINE, b.environment(governance=governance("security")))
    first = await site.decide(BASELINE)
    assert (says(first), bool(first.status.approved_spec)) == (("True", "Approved", None), True)
    assert says(await site.decide(BASELINE, "sam@example", "security")) == APPROVED


async def test_an_edit_that_adds_a_role_needs_that_role() -> None:
    site = await in_force()
    edited = await site.decide(site.edit(OWN, governance=governance("security")))
    assert (says(edited)[2], [each.role for each in edited.status.missing_approvals]) == (1, ["security"])


async def test_governance_stays_until_its_removal_is_approved() -> None:
    site = await in_force()
    assert (
        await site.judge(site.edit(BASELINE, governance=None))
    ).status.governance.approvals == BASELINE.spec.governance.approvals
    await site.judge(site.edit(OWN, timeout="9m"))
    assert (await site.decide(BASELINE)).status.governance is None
    sealed, free = await site.judge(OWN), await site.judge(OWN)
    assert (says(sealed), says(free)) == (("True", "NotApplicable", 2), ("True", "NotApplicable", None))
    assert free.status.model_dump(exclude_none=True).keys().isdisjoint({"plan_digest", "planDigest"})
    assert (free.status.missing_approvals, free.status.uncounted_approvals, free.status.approvals_summary) == (
        None,
    ) * 3
    assert (free.status.how_to_approve, free.status.approved_spec) == (None, None)


async def test_an_approved_edit_that_is_invalid_does_not_change_the_governance() -> None:
    site = await in_force()
    edited = await site.decide(site.edit(BASELINE, governance=None, **CALENDAR))
    assert edited.status.governance.approvals == BASELINE.spec.governance.approvals


async def test_without_governance_a_rule_shows_nothing_about_approvals() -> None:
    site = Rules(OWN, b.environment("baseline", namespace=b.ROOT))
    for rule in (OWN, BASELINE, b.calendar(), b.freeze()):
        status = (await site.judge(rule)).status
        assert (status.conditions, status.in_force, status.governance, status.plan_digest) == ((), None, None, None)
    assert await rule_objects.environment_rules_approved(site.deps, site.now(OWN), site.effective())
    assert await rule_objects.calendar_approved(site.deps, with_meta(b.calendar(), annotations={}), (), b.STACK)


@cases(
    "home, broken, kind, is_hidden",
    {
        "a baseline": (b.STACK, b.ROOT, "Environment", True),
        "an environment of the stack": (b.STACK, b.STACK, "Environment", True),
        "one of another stack": (b.STACK, "other", "Environment", False),
        "any one, for a rule of the platform": (b.ROOT, "other", "Environment", True),
        "another kind": (b.STACK, b.ROOT, "Release", False),
    },
)
async def test_an_unreadable_environment_frees_no_edit(home: str, broken: str, kind: str, is_hidden: bool) -> None:
    site, calendar = Rules(), b.calendar(namespace=home)
    await site.decide(calendar)
    site.delete(BASELINE)
    site.make_unreadable(broken, kind)
    assert says(await site.judge(site.edit(calendar, timeZone="UTC")))[2] == (1 if is_hidden else 2)


async def test_an_unreadable_baseline_frees_no_edit_of_an_environment() -> None:
    site = await in_force()
    site.delete(BASELINE)
    site.make_unreadable(b.ROOT)
    assert says(await site.judge(site.edit(OWN, timeout="9m")))[2] == 1
    assert (await site.judge(b.calendar())).status.governance is None


async def test_a_new_freeze_is_in_force_at_once_and_stays_while_an_edit_waits() -> None:
    site, freeze = Rules(), b.freeze()
    new = await site.judge(freeze)
    assert says(new) == ("True", "EffectiveImmediately", 1)
    assert (new.status.approvals_summary, new.status.missing_approvals, new.status.how_to_approve) == (None, (), None)
    edited = await site.judge(site.edit(freeze, end="2026-12-01T00:00:00"))
    assert (says(edited), edited.spec) == (("False", MISSING, 1), new.spec)
    assert "version 1 stays in force" in message(edited)


@cases(
    "before, edit",
    {
        "it has an override": ({"override": governance("cto")}, {}),
        "the same edit removes the override": ({"override": governance("cto")}, {"override": None}),
        "the same edit adds one": ({}, {"override": governance("cto")}),
    },
)
async def test_lifting_a_freeze_needs_those_who_could_override_it(before: Any, edit: Any) -> None:
    site, freeze = Rules(), b.freeze(**before)
    await site.judge(freeze)
    assert says(await site.decide(site.edit(freeze, lift={"reason": "the audit has ended"}, **edit)))[2] == 1
    assert says(await site.decide(freeze, "tess@example", "cto"))[2] == 2


async def test_without_governance_a_lift_is_checked_with_the_roles_of_that_moment() -> None:
    site, freeze = Rules(OWN), b.freeze(override=governance("cto"))
    await site.judge(freeze)
    waiting = await site.judge(site.edit(freeze, lift={"reason": "the audit has ended"}))
    assert ("the freeze stays in effect" in message(waiting), waiting.status.in_force) == (True, None)
    lifted = await site.decide(freeze, "tess@example", "cto")
    assert await rule_objects.lift_approved(site.deps, lifted)
    site.cluster.leavers.add("tess@example")
    assert not await rule_objects.lift_approved(site.deps, lifted)


async def _leaves(site: Rules) -> None:
    site.cluster.leavers.add("alice@example")


async def _loses_seal(site: Rules, rule: Any) -> None:
    site.put(with_status(site.now(rule), in_force=None, approvals=()))


async def _breaks(site: Rules) -> None:
    site.make_unreadable(b.ROOT, "FreezeWindow")


async def _loses_baseline(site: Rules) -> None:
    site.delete(BASELINE)


@cases(
    "event, planned, emergency",
    {
        "both are approved": (lambda site: site.judge(OWN), True, True),
        "an edit waits": (lambda site: site.judge(site.edit(OWN, timeout="9m")), True, True),
        "the approver has left since": (_leaves, True, True),
        "the approval was withdrawn": (_withdraws, False, False),
        "the baseline requires another role": (_requires_more, False, True),
        "the environment is not approved": (lambda site: _loses_seal(site, OWN), False, False),
        "the baseline is not approved": (lambda site: _loses_seal(site, BASELINE), False, False),
        "a rule cannot be read": (_breaks, True, False),
        "there is no baseline": (_loses_baseline, True, False),
    },
)
async def test_access_needs_approved_rules(event: Any, planned: bool, emergency: bool) -> None:
    site = await in_force()
    await event(site)
    arguments = site.deps, site.now(OWN), site.effective()
    assert await rule_objects.allows_emergency_access(*arguments) == emergency
    assert await rule_objects.environment_rules_approved(*arguments) == planned


async def test_a_question_without_an_answer_is_left_out() -> None:
    site, questions = Rules(), [Question(b.STACK, name, (), "approve", "roles") for name in ("ann", "bo")]
    site.cluster.problems.append(UnreachableError("no answer"))
    assert (await rule_objects.ask_rights(site.deps, questions, fresh=False)).answers == {questions[1]: True}


async def test_a_use_of_a_standard_change_is_recorded_once_and_only_on_what_was_read() -> None:
    site = Rules(b.change(type="Standard", standardChangeRef={"name": "patches"}, used_by=[b.use("uid-first")]))
    read = site.put(standard_change())
    for name in ("first", "first", "second"):
        await rule_objects.record_use(site.deps, site.now(read), b.change(), b.promotion(name))
        site.clock.advance(timedelta(minutes=1))
    standard = StandardChange.model_validate(site.cluster.raw(read.kind, b.STACK, "patches"))
    uses = [(each.promotion_uid, each.at.minute) for each in standard.status.uses]
    assert (uses, standard.status.used) == ([("uid-first", 0), ("uid-second", 2)], 2)
    with pytest.raises(ConflictError):
        await rule_objects.record_use(site.deps, read, b.change(), b.promotion("third"))


async def test_an_approval_after_the_last_one_that_is_needed_changes_nothing() -> None:
    site = await in_force()
    sealed = site.now(OWN).status.in_force
    site.cluster.requests.clear()
    assert (await site.judge(OWN)).status.in_force == sealed
    assert not site.cluster.requests, "sealed approvals need no access review"


async def test_a_first_version_without_approval_says_what_its_own_stack_needs_and_who_does_not_count() -> None:
    site = Rules(BASELINE, b.environment(governance=governance("security")))
    waiting = await site.decide(BASELINE, "jo@example")
    assert ([each.role for each in waiting.status.missing_approvals], len(waiting.status.uncounted_approvals)) == (
        ["cab"],
        1,
    )


async def test_an_edit_may_name_a_calendar_that_exists() -> None:
    site = await in_force()
    await site.decide(b.calendar(namespace=b.ROOT))
    for rule in (OWN, BASELINE):
        assert says(await site.decide(site.edit(rule, **CALENDAR))) == ("True", "Approved", 2)


async def test_an_environment_of_a_tier_without_governance_adds_nothing_to_a_calendar() -> None:
    site = Rules(BASELINE, OWN, b.environment("uat", "UAT", governance=governance("security")))
    assert says(await site.decide(b.calendar())) == APPROVED
    assert rule_objects.governed_environments(site.deps, b.calendar(namespace=b.ROOT)) == [site.now(OWN)]
