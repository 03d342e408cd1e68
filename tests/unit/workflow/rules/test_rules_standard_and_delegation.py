"""The status of standard changes and delegations."""

import pytest

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.delegation import Delegation
from lockflight.api.in_force import as_written
from lockflight.api.standardchange import StandardUse
from lockflight.ports.errors import ConflictError
from lockflight.ports.operator import Severity
from lockflight.workflow.rules import reconcile
from tests.unit.policy.builders import NOW, ROOT, STACK, hours, meta
from tests.unit.policy.tables.cases import controlled, with_metadata, with_status
from tests.unit.workflow.changes.objects import (
    PRODUCTION,
    UAT,
    during,
    holding,
    moved,
    put,
    said,
    standard,
    stored,
)
from tests.unit.workflow.rules.test_rules import approve, edit, reconciled

ACCEPTS = controlled(standard={"catalog": [{"role": "cab"}]})
STRICTER = with_metadata(
    controlled(standard={"catalog": [{"role": "cab", "count": 2}]}), name="second", uid="uid-second"
)


@pytest.mark.parametrize(
    ("obj", "objects", "has_rule"),
    [
        pytest.param(standard(), [ACCEPTS], True, id="of its stack"),
        pytest.param(standard(namespace=ROOT), [ACCEPTS], True, id="of any stack"),
        pytest.param(standard(namespace="cards"), [ACCEPTS], False, id="of another stack"),
        pytest.param(standard(namespace=ROOT), [moved(ACCEPTS, ROOT)], False, id="only a baseline"),
        pytest.param(standard(), [PRODUCTION, STRICTER], False, id="one that it does not name"),
        pytest.param(standard(environments=["uat"]), [UAT], False, id="one without changes"),
    ],
)
async def test_a_standard_change_only_takes_effect_with_the_approvals_of_an_environment(obj, objects, has_rule):
    deps = holding(*objects)
    status, _ = await reconciled(deps, obj)
    assert (said(status)[0], said(status)[1] != reasons.NO_APPROVAL_RULE) == ("False", has_rule)
    assert (status.how_to_approve is not None, status.approvals_summary) == (has_rule, "0/1 cab" if has_rule else None)
    status, _ = await approve(deps, obj)
    assert said(status) == (("True", reasons.APPROVED) if has_rule else ("False", reasons.NO_APPROVAL_RULE))
    assert (status.how_to_approve, [each.severity for each in deps.events.events]) == (
        None,
        [Severity.NORMAL] * has_rule,
    )


async def test_a_standard_change_stays_in_force_while_its_edit_waits_for_the_added_environment():
    deps, obj = holding(ACCEPTS, STRICTER), standard()
    await reconciled(deps, obj)
    status, expires_at = await approve(deps, obj)
    assert (said(status, reasons.APPROVED)[0], expires_at.month) == ("True", 3)
    await edit(deps, obj, pattern=standard(environments=["production", "second"]).spec.pattern.dump())
    status, _ = await approve(deps, obj)
    assert (said(status)[0], status.approvals_summary, status.in_force.generation) == ("True", "1/2 cab", 1)
    approved = find(status.conditions, reasons.APPROVED)
    assert (approved.status, "version 1 stays in force" in approved.message) == ("Unknown", True)
    assert as_written(stored(deps, obj)).spec != stored(deps, obj).spec
    deps.clock.move_to(expires_at + hours(1))
    status, _ = await reconciled(deps, stored(deps, obj))
    assert (said(status)[0], "stays in force" in find(status.conditions, reasons.APPROVED).message) == ("False", False)
    assert [each.severity for each in deps.events.events] == [Severity.NORMAL, Severity.WARNING]


@pytest.mark.parametrize(("limit", "reason"), [(1, reasons.STANDARD_CHANGE_SUSPENDED), (3, reasons.APPROVED)])
async def test_a_standard_change_is_suspended_after_as_many_failures_as_its_environments_say(limit, reason):
    deps = holding(controlled(standard={"catalog": [{"role": "cab"}], "suspendAfterFailures": limit}))
    failed = {"stack": STACK, "change": "chg", "generation": 1, "at": NOW, "outcome": "Failed"}
    uses = tuple(StandardUse(promotion_uid=str(n), **failed) for n in range(min(limit, 2)))
    await reconciled(deps, with_status(standard(), uses=uses))
    assert said((await approve(deps, standard()))[0])[1] == reason


@pytest.mark.parametrize(("independence", "counts"), [("Function", False), ("Person", True)])
async def test_where_functions_are_separated_who_may_release_does_not_approve_a_pattern(independence, counts):
    deps = holding(controlled(standard={"catalog": [{"role": "cab"}]}, independence=independence))
    deps.hub.releasers.add("alice@example")
    await reconciled(deps, standard())
    status, _ = await approve(deps, standard())
    assert (status.in_force is not None) == counts


async def test_an_edit_can_be_approved_after_its_environments_have_stopped_to_accept_the_old_version():
    deps = holding(ACCEPTS, STRICTER)
    await reconciled(deps, standard())
    await approve(deps, standard())
    put(deps, PRODUCTION)
    status, _ = await edit(deps, standard(), pattern=standard(environments=["second"]).spec.pattern.dump())
    assert (said(status), status.approvals_summary) == (("False", reasons.NO_APPROVAL_RULE), "0/2 cab")


async def test_a_standard_change_says_nothing_of_an_edit_that_it_does_not_have():
    deps = holding(ACCEPTS)
    await reconciled(deps, standard())
    status, _ = await approve(deps, standard())
    assert said(status, reasons.APPROVED) == ("True", reasons.APPROVED)
    assert "stays in force" not in find(status.conditions, reasons.APPROVED).message


async def test_the_status_of_a_standard_change_is_not_written_over_a_newer_one():
    deps = holding(PRODUCTION)
    read = put(deps, standard())
    deps.hub.put(read)
    with pytest.raises(ConflictError):
        await reconcile.reconcile_standard_change(deps, read)


# Delegations.


@pytest.mark.parametrize(
    ("spec", "creator", "phase", "ready", "changes_in"),
    [
        pytest.param(during(1, 2), "alice", "Upcoming", ("False", "Upcoming"), 1, id="upcoming"),
        pytest.param(during(0, 2), "alice", "Active", ("True", "Active"), 2, id="from its start"),
        pytest.param(during(-2, 0), "alice", "Ended", ("False", "Ended"), None, id="until before its end"),
        pytest.param(
            during(0, 2) | {"revoke": {"reason": "back"}}, "alice", "Revoked", ("False", "Revoked"), None, id="revoked"
        ),
        pytest.param(during(0, 2), "bob", "Active", ("False", reasons.CREATOR_UNKNOWN), 2, id="by the deputy"),
        pytest.param(during(0, 2), None, "Active", ("False", reasons.CREATOR_UNKNOWN), 2, id="by nobody"),
    ],
)
async def test_a_delegation_is_ready_in_its_time_if_the_absent_person_made_it(spec, creator, phase, ready, changes_in):
    spec = {"from": "alice", "to": "bob", "roles": ["cab"], "reason": "vacation"} | spec
    obj = Delegation.model_validate({"metadata": meta("away", creator=creator), "spec": spec})
    status, next_check = await reconciled(holding(), obj)
    assert (status.phase, said(status), next_check) == (phase, ready, changes_in and NOW + hours(changes_in))
