"""Whether the connector may use a ChangeSystem, and whether it answers."""

import pytest

from lockflight.api import reasons
from lockflight.api.changesystem import ChangeSystem, ConnectorReport
from lockflight.api.common import condition, find
from lockflight.ports.operator import Severity
from lockflight.workflow.rules.change_system import reconcile
from tests.unit.policy.builders import NOW, ROOT, STACK, meta
from tests.unit.policy.tables.cases import SECOND, with_spec, with_status
from tests.unit.workflow.changes.objects import GOVERNED, approve_rule, holding, put, stored

TROUBLE = {"reason": "LoginRefused", "message": "wrong password"}


def system(namespace=ROOT, **status):
    spec = {"type": "ServiceNow", "url": "https://itsm.example", "secretRef": {"name": "login"}}
    return with_status(ChangeSystem.model_validate({"metadata": meta("itsm", namespace), "spec": spec}), **status)


def asked(seconds, answered=None, **report):
    """The connector was asked so many seconds ago, and has answered the request of ``answered`` seconds ago."""
    answers = None if answered is None else NOW - answered * SECOND
    connector = ConnectorReport(at=NOW, answers=answers, **report) if answers or report else None
    return system(reading_requested_at=NOW - seconds * SECOND, connector=connector)


async def reconciled(deps, obj):
    retry_at = await reconcile(deps, put(deps, obj))
    return stored(deps, obj).status, retry_at


@pytest.mark.parametrize(
    ("obj", "connected", "reason", "asked_ago", "again_in"),
    [
        pytest.param(system(), "Unknown", reasons.CONNECTOR_SILENT, 0, 60, id="new"),
        pytest.param(asked(59, 59), "True", reasons.CONNECTED, 59, 1, id="answered"),
        pytest.param(asked(60, 60), "True", reasons.CONNECTED, 0, 60, id="asked again after a minute"),
        pytest.param(asked(500, 500), "True", reasons.CONNECTED, 0, 60, id="the operator was away"),
        pytest.param(asked(0, 60), "True", reasons.CONNECTED, 0, 60, id="just asked"),
        pytest.param(asked(60, 120), "True", reasons.CONNECTED, 60, 60, id="the request stands"),
        pytest.param(asked(119), "Unknown", reasons.CONNECTOR_SILENT, 119, 1, id="never answered"),
        pytest.param(asked(120), "False", reasons.CONNECTOR_SILENT, 120, 60, id="silent for two minutes"),
        pytest.param(asked(120, 180), "False", reasons.CONNECTOR_SILENT, 120, 60, id="silent after an answer"),
        pytest.param(asked(-5), "Unknown", reasons.CONNECTOR_SILENT, 0, 60, id="the clock was set back"),
        pytest.param(asked(5, 5, problem=TROUBLE), "False", "LoginRefused", 5, 55, id="a problem"),
        pytest.param(asked(5, warning=TROUBLE), "Unknown", reasons.CONNECTOR_SILENT, 5, 55, id="only a warning"),
    ],
)
async def test_the_connector_has_two_minutes_to_answer(obj, connected, reason, asked_ago, again_in):
    deps = holding()
    status, retry_at = await reconciled(deps, obj)
    found = find(status.conditions, reasons.CONNECTED)
    assert (found.status, found.reason) == (connected, reason)
    assert (status.reading_requested_at, retry_at) == (NOW - asked_ago * SECOND, NOW + again_in * SECOND)
    severities = {"True": [Severity.NORMAL], "False": [Severity.WARNING], "Unknown": []}
    assert [each.severity for each in deps.events.events] == severities[connected]


@pytest.mark.parametrize(("before", "events"), [(reasons.CONNECTED, 0), (reasons.CONNECTOR_SILENT, 1)])
async def test_a_warning_leaves_it_connected_and_only_a_change_is_announced(before, events):
    deps, conditions = holding(), (condition(reasons.CONNECTED, None, before, "", generation=1, now=NOW),)
    status, _ = await reconciled(deps, with_status(asked(5, 5, warning=TROUBLE), conditions=conditions))
    found = find(status.conditions, reasons.CONNECTED)
    assert (found.status, "wrong password" in found.message, len(deps.events.events)) == ("True", True, events)


def ready(status):
    found = find(status.conditions, reasons.READY)
    return found.status, found.observed_generation


async def test_it_has_no_effect_in_a_stack():
    status, retry_at = await reconciled(holding(), system(STACK))
    assert (ready(status), status.reading_requested_at, retry_at) == (("False", 1), None, None)


async def test_without_governance_it_needs_no_approval():
    status, _ = await reconciled(holding(), system())
    assert (ready(status), find(status.conditions, reasons.READY).reason) == (("True", 1), reasons.VALID)


async def test_the_connector_keeps_the_approved_address_while_an_edit_waits():
    deps = holding(*GOVERNED)
    status, _ = await reconciled(deps, system())
    assert (ready(status), status.in_force) == (("False", 1), None)
    assert find(status.conditions, reasons.READY).reason == find(status.conditions, reasons.APPROVED).reason
    status, _ = await reconciled(deps, approve_rule(stored(deps, system())))
    assert ready(status) == ("True", 1)
    status, _ = await reconciled(deps, with_spec(stored(deps, system()), url="https://elsewhere.example"))
    assert (ready(status), status.observed_generation) == (("True", 1), 2)
    status, _ = await reconciled(deps, approve_rule(stored(deps, system())))
    assert ready(status) == ("True", 2)


async def test_an_edit_does_not_keep_a_version_in_force_that_lacks_approvals():
    deps = holding(*GOVERNED)
    await reconciled(deps, system())
    await reconciled(deps, approve_rule(stored(deps, system())))
    status, _ = await reconciled(
        deps, with_status(with_spec(stored(deps, system()), url="https://b.example"), approvals=())
    )
    assert ready(status) == ("False", 2)
