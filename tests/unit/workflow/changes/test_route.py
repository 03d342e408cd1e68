"""The route in the status of a release."""

import pytest

from lockflight.api.promotion import Phase
from lockflight.api.routes import Replacement, RouteStatus
from lockflight.policy.calendar.boarding import assign_train
from lockflight.workflow.releases.route import with_route
from tests.unit.policy.builders import (
    NOW,
    calendar,
    change,
    deployment_record,
    emergency,
    environment,
    hours,
    lenient,
    promotion,
)
from tests.unit.policy.tables.cases import ago, approved, with_status
from tests.unit.workflow.changes.objects import FOLLOWS, RELEASE, UAT, effective_of, holding, pinned

STORED = RouteStatus(kind="Hotfix", message="stored")


async def route(subject, *objects, promotions=()):
    subject = with_status(subject, route=STORED)
    deps = holding(lenient(), UAT, environment("local", "Local"), subject, *objects)
    routed, _ = await with_route(deps, subject, promotions, effective_of(deps))
    return routed.status.route


def attempt(name="deployed", started=2, **given):
    made = promotion(name, **{"phase": Phase.DEPLOYING, "started": ago(started)} | given)
    return with_status(made, route=RouteStatus(kind="Emergency", message=name))


@pytest.mark.parametrize(
    ("deployment_records", "promotions", "expected"),
    [
        pytest.param([deployment_record("production")], [attempt()], "stored", id="live"),
        pytest.param(
            [deployment_record("production", verified_at=None)], [attempt()], "deployed", id="not verified yet"
        ),
        pytest.param([deployment_record("uat"), deployment_record("local")], [], None, id="only below production"),
        pytest.param([], [attempt(phase=Phase.SUCCEEDED, verified=ago(1))], "deployed", id="just verified"),
        pytest.param([], [attempt("last", 1), attempt("first", 3)], "last", id="the last deployment counts"),
        pytest.param([], [with_status(attempt(), route=None)], None, id="on the usual route"),
        pytest.param([], [attempt(phase=Phase.FAILED)], None, id="failed"),
        pytest.param([], [attempt(phase=None)], None, id="new"),
        pytest.param([], [attempt(to="uat")], None, id="deploying to UAT"),
        pytest.param([], [attempt(action="Rollback")], None, id="a rollback"),
        pytest.param([], [attempt(action="Remove")], None, id="a removal"),
    ],
)
async def test_a_release_keeps_the_route_on_which_it_went_live(deployment_records, promotions, expected):
    found = await route(pinned(passed=deployment_records), promotions=promotions)
    assert (found and found.message) == expected


WAITS = emergency("waits", approvals=())


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        pytest.param([change()], None, id="no route is asked for"),
        pytest.param([emergency(environments=["uat"])], None, id="not for production"),
        pytest.param([WAITS], "requested", id="not approved"),
        pytest.param([WAITS, approved(emergency())], "chg-77", id="the one that permits it comes first"),
    ],
)
async def test_before_that_it_has_the_route_that_a_change_permits(changes, expected):
    found = await route(RELEASE, *changes)
    assert (found and ("requested" if found.requested else found.change)) == expected


PLACE = assign_train(RELEASE, calendar(), NOW).row
LATE = PLACE.with_fields(replaces="payments-2.3.1")


@pytest.mark.parametrize(
    ("trains", "replaces", "expected"),
    [
        pytest.param((), True, ["payments-2.3.1"], id="it takes the place of the candidate"),
        pytest.param(
            (PLACE.with_fields(calendar="payments/other"), LATE), False, [None], id="that is no longer permitted"
        ),
        pytest.param((PLACE,), False, [None], id="its own train"),
    ],
)
async def test_a_replacement_is_on_the_train_of_its_candidate_while_its_route_permits_that(trains, replaces, expected):
    deps = holding(FOLLOWS, calendar(), now=PLACE.production - hours(1))
    replacement = Replacement(release="payments-2.3.1", train=PLACE.name) if replaces else None
    deploying = with_status(attempt(), route=STORED.with_fields(replaces=replacement))
    routed, _ = await with_route(deps, with_status(RELEASE, trains=trains), [deploying], effective_of(deps))
    assert [each.replaces for each in routed.status.trains] == expected
