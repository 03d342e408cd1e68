"""The fields in which people describe a change, for the forms that raise, complete, and edit one."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from lockflight.api.changerequest import Strategy
from lockflight.operations.changes import raising
from lockflight.web import actions
from lockflight.web.forms import Field, FieldError, Values
from lockflight.web.visit import Visit

PATHS: Final = {
    "risk.assessment": "assessment",
    "impact.security": "security",
    "impact.customers": "customers",
    "impact.downtime": "downtime",
    "rollbackPlan.until": "start",
    "rollbackPlan.strategy": "strategy",
    "rollbackPlan": "steps",
    "schedule.start": "start",
    "schedule": "end",
    "freezeOverride": "freezes",
}
"""The names of the fields, by their paths in the spec."""
IMPACTS: Final = ("security", "customers", "downtime")
ASSESSMENT: Final = Field("assessment", "What could go wrong, and how did you check?", "textarea", required=True)
SECURITY: Final = Field("security", "Impact on security", required=True, help="Write “none” if there is none.")
_STRATEGIES: Final = {
    Strategy.HELM_ROLLBACK: "Return to the previous version",
    Strategy.UNINSTALL: "Uninstall it",
    Strategy.MANUAL: "By hand",
    Strategy.RESTORE: "From a backup",
    Strategy.ROLL_FORWARD: "With a newer release",
}
_MAX_STEPS_LENGTH: Final = 32 * 1025
"""As much as a change may have."""


def description(spec: Mapping[str, Any], *, is_normal: bool, needs_security: bool) -> Iterator[Field]:
    """Title, reason, risk, and impact, with what a spec says so far."""
    impact = spec.get("impact", {})
    yield Field("title", "Title of the change", required=True, default=spec["title"], max_length=256)
    yield Field("reason", "Reason", "textarea", required=True, default=spec["reason"])
    yield replace(ASSESSMENT, required=is_normal, default=spec.get("risk", {}).get("assessment", ""))
    yield replace(SECURITY, required=needs_security, default=impact.get("security", ""))
    yield Field("customers", "Impact on customers", default=impact.get("customers", ""))
    yield downtime(impact.get("downtime"))


def downtime(default: str | None) -> Field:
    return Field("downtime", "Expected downtime", default=default or "", help="Such as 15m or 2h; 0m for none.")


def rollback(plan: Mapping[str, Any] | None, by_helm: Strategy | None) -> tuple[Field, Field]:
    """The rollback plan, with the one so far. ``by_helm`` is the strategy that needs no people, if there is one."""
    offered, plan = [*([by_helm] if by_helm else ()), *raising.BY_PEOPLE], plan or {}
    strategy = Field(
        "strategy",
        "How would it be undone?",
        "radio",
        required=True,
        default=plan["strategy"] if plan.get("strategy") in offered else offered[0].value,
        choices=[(each.value, _STRATEGIES[each]) for each in offered],
        help="Lockflight does the first by itself if the deployment fails."
        if by_helm
        else "Helm cannot roll this back.",
    )
    steps = Field(
        "steps",
        "Steps to undo it",
        "textarea",
        required=by_helm is None,
        default="\n".join(plan.get("steps", ())),
        help="One on each line. Needed if people have to undo it." if by_helm else "One on each line.",
        max_length=_MAX_STEPS_LENGTH,
    )
    return strategy, steps


def rollback_plan(values: Values) -> dict[str, Any] | None:
    """The plan in the fields of ``rollback``; None if the form has none. Raises InputError."""
    steps = [step.strip() for step in values.get("steps").splitlines() if step.strip()]
    return raising.rollback_plan(values.get("strategy"), steps) if values.get("strategy") else None


def times(visit: Visit, start: datetime | None = None, end: datetime | None = None) -> Iterator[Field]:
    """The schedule, on the person's clock."""
    for name, label, instant in (("start", "Not before", start), ("end", "Not after", end)):
        default = f"{instant.astimezone(visit.zone):%Y-%m-%dT%H:%M}" if instant else ""
        yield Field(name, label, "datetime-local", default=default, help=f"In {visit.zone.key}.")


def schedule(visit: Visit, values: Values) -> dict[str, str] | None:
    """The schedule in the fields of ``times``; None if they are empty. Raises FieldError."""
    start, end = (actions.instant_of(visit, values, name) for name in ("start", "end"))
    if end is None:
        if start is not None:
            raise FieldError("end", "a schedule needs an end")
        return None
    if end <= max(start or visit.now, visit.now):
        raise FieldError("end", "this has to be in the future, and after the start")
    return {"start": f"{start or visit.now:%Y-%m-%dT%H:%M:%SZ}", "end": f"{end:%Y-%m-%dT%H:%M:%SZ}"}
