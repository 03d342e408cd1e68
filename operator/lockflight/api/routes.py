"""The routes on which releases reach production: which ones are enabled, and which one a release takes."""

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from lockflight.api.common import SET, ObjectName, RoleCount, Schema, keyed

MAX_LATE_FIXES = 32
MAX_ROUTE_TEXT = 1024
MAX_WARNINGS = 4

_Text = Annotated[str, Field(max_length=MAX_ROUTE_TEXT)]
Warnings = Annotated[tuple[_Text, ...], Field(max_length=MAX_WARNINGS)]


class RouteKind(StrEnum):
    """A route to production. Values is that of new values for what production runs."""

    TRAIN = "Train"
    STANDARD = "Standard"
    HOTFIX = "Hotfix"
    EMERGENCY = "Emergency"
    ROLLBACK = "Rollback"
    VALUES = "Values"


class RouteRules(Schema):
    """The routes to this environment, which then hold in the test environments before it, too."""

    enabled: Annotated[tuple[RouteKind, ...], Field(max_length=6, json_schema_extra=SET)] = Field(
        (),
        description="Releases on these routes may displace newer versions in test environments. Only those on route "
        "Train wait for a train. Under a baseline, only the routes that the baseline enables count.",
    )
    replacement_approvals: (
        Annotated[tuple[RoleCount, ...], Field(min_length=1, max_length=8, json_schema_extra=keyed("role"))] | None
    ) = Field(
        None,
        description="Approvals of its change that let a release replace the candidate of a train after the cut-off, "
        "without a lead time. Absent: no candidate can be replaced.",
    )
    test_before_approval: bool | None = Field(
        None,
        description="true: in test environments, an enabled route holds as soon as its change is raised, but skips "
        "no tier and no freeze. Needed if valuesFrom names a Secret, because then a change can be approved only "
        "after its release was tested. Absent: only an emergency is tested first, and only in that case.",
    )
    automatic: bool | None = Field(
        None,
        description="true: once a person has raised its change, a release is promoted to this environment and to those "
        "before it, and passes their gates as usual. Not into an environment that sets autoPromote: false.",
    )


class Replacement(Schema):
    """The candidate whose place on a train a release takes."""

    release: ObjectName = Field(description="The Release that is replaced.")
    train: ObjectName = Field(description="Name of its train.")


class RouteStatus(Schema):
    """The route of a release, and on whose authority it takes it."""

    kind: RouteKind
    message: _Text = Field(description="The route and its authority, as a sentence.")
    change: ObjectName | None = Field(None, description="The change that permits the route.")
    replaces: Replacement | None = None
    requested: RouteKind | None = Field(None, description="A route that was asked for, but is not permitted yet.")
    needs_train: bool | None = Field(None, description="true: a hotfix that the calendar does not exempt from trains.")
    displaces: ObjectName | None = Field(
        None, description="In a promotion: the Release with a higher version that has to make way for it."
    )
    warnings: Warnings | None = Field(
        None, description="In a promotion or a change: why a test says less about production than usual."
    )
