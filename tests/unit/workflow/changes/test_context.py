"""The context of a plan: approvals end when it changes, also those from before there was one."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePlan
from lockflight.api.promotion import Phase
from lockflight.policy.approvals.context import context_digest
from lockflight.workflow.approvals.context import with_contexts
from tests.unit.policy.builders import PLAN_DIGEST, ROOT, STACK, change, digest, environment, promotion, use
from tests.unit.policy.tables.cases import with_metadata, with_status
from tests.unit.workflow.changes.objects import MINUTE, edited, effective_of, holding, moved, record

PLAN = ChangePlan(environment="production", digest=PLAN_DIGEST)
STORED = PLAN.with_fields(context=digest("stored"), former_context=digest("former"))


def following(calendar, **given):
    return environment(promotesFrom=[], calendarRef={"name": calendar}, **given)


def context(calendar, stack=STACK, failures=()):
    return context_digest(following(calendar).spec, stack, (), failures)


async def contexts(deps, made):
    (plan,) = await with_contexts(deps, made, [PLAN], effective_of(deps))
    return plan.context, plan.former_context


@pytest.mark.parametrize(
    ("made", "plans", "objects", "expected"),
    [
        pytest.param(change(), [], [], (context("now"), None), id="new"),
        pytest.param(change(), [STORED], [], (context("now"), digest("former")), id="the rules have changed"),
        pytest.param(edited(change()), [STORED], [], (context("now"), None), id="edited"),
        pytest.param(change(), [PLAN], [], (context("now"), context("now")), id="from before there were contexts"),
        pytest.param(change(used_by=[use("uid-1")]), [STORED], [], (context("now"), digest("former")), id="in use"),
        pytest.param(
            change(used_by=[use("uid-1")]),
            [STORED],
            [promotion("1", phase=Phase.SUCCEEDED)],
            (digest("stored"), digest("former")),
            id="just finished",
        ),
        pytest.param(change(used_by=[use("uid-1", finished=True)]), [], [], (None, None), id="finished without one"),
    ],
)
async def test_a_plan_has_the_current_context_until_it_was_carried_out(made, plans, objects, expected):
    assert await contexts(holding(following("now"), *objects), with_status(made, plans=tuple(plans))) == expected


async def test_the_context_outlasts_its_environment():
    assert await contexts(holding(), with_status(change(), plans=(STORED,))) == (digest("stored"), digest("former"))


async def test_the_context_of_a_bulk_change_has_the_failures_of_each_stack():
    deps, failures = holding(moved(following("now"), "cards")), ("cards/1", "payments/2")
    made, name = with_status(change(), known_failures=failures), "cards/production"
    environments = {name: effective_of(deps, "cards")["production"]}
    (plan,) = await with_contexts(deps, made, [PLAN.with_fields(environment=name)], environments)
    assert plan.context == context("now", "cards", ["cards/1"])


@pytest.mark.parametrize(
    ("trail", "expected"),
    [
        pytest.param(["first", "then", "approved", "now"], "then", id="the last rules before the approval"),
        pytest.param(["first", "approved", "then", "approved", "now"], "first", id="the first approval counts"),
        pytest.param(["first", "other plan", "then", "approved", "now"], "then", id="not that of another plan"),
        pytest.param(["then", "deleted", "approved", "now"], "then", id="a record without a spec"),
        pytest.param(["invalid!", "approved", "now"], "now", id="the record cannot be read"),
        pytest.param(["approved", "now"], "now", id="the rules are archived"),
        pytest.param(["then", "now"], "now", id="the approval is archived"),
    ],
)
async def test_an_old_approval_is_bound_to_the_rules_that_the_trail_shows_for_it(trail, expected):
    target, made = edited(following("now")), change()
    deps = holding(target)
    for key, step in enumerate(trail):
        if step in ("approved", "other plan"):
            plan = made.status.plan_digest if step == "approved" else digest("other")
            await record(deps, AuditAction.APPROVED, made, str(key), generation=1, planDigest=plan)
        else:
            spec = {} if step == "deleted" else {"spec": target.spec.dump() | {"calendarRef": {"name": step}}}
            await record(deps, AuditAction.RULES_CHANGED, target, str(key), **spec)
    assert await contexts(deps, made) == (context("now"), context(expected))


@pytest.mark.parametrize(("later", "expected"), [(0, "then"), (1, "first")])
async def test_the_rules_of_a_baseline_are_in_another_chain_and_so_are_found_by_their_time(later, expected):
    baseline, made = with_metadata(following("now", namespace=ROOT), uid="uid-baseline", generation=3), change()
    deps = holding(baseline, environment(promotesFrom=[]))
    await record(deps, AuditAction.APPROVED, made, generation=1, planDigest=made.status.plan_digest)
    for name, minutes in (("first", 0), ("then", later)):
        deps.clock.advance(minutes * MINUTE)
        await record(deps, AuditAction.RULES_CHANGED, baseline, name, ROOT, spec=following(name).spec.dump())
    assert await contexts(deps, made) == (context("now"), context(expected))


@pytest.mark.parametrize(
    ("target", "made"), [(following("now"), change()), (edited(following("now")), change(approvals=()))]
)
async def test_the_trail_is_not_read_without_both_an_edit_and_an_approval(target, made):
    deps = holding(target)
    await contexts(deps, made)
    assert not deps.hub.requests
