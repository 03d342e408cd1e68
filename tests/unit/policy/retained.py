"""Old objects of a stack, for the tests of retention. Releases are named by one number, and times are days ago."""

from datetime import datetime, timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.api.standardchange import StandardChange
from lockflight.policy.audit.retention.needs import Need
from lockflight.policy.audit.retention.reasons import Stack
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy import builders
from tests.unit.policy.builders import NOW, PLAN_DIGEST, digest

_TIERS = {"integration": "Integration", "system-test": "SystemTest", "uat": "UAT", "production": "Production"}
LONG_AGO = 300


def ago(days: float) -> datetime:
    return NOW - timedelta(days=days)


def named(number: int) -> str:
    return f"payments-{number}.0.0"


def case(name: str, expected: object, *objects: object) -> Any:
    """A row of a table with the columns ``expected`` and ``objects``."""
    return pytest.param(expected, objects, id=name)


def with_status[T: (Release, Promotion, ChangeRequest, Environment)](obj: T, **fields: Any) -> T:
    return obj.with_fields(status=type(obj.status).model_validate(dict(obj.status) | fields))


def with_meta[T: (Release, Promotion, ChangeRequest, Environment)](obj: T, **fields: Any) -> T:
    return obj.with_fields(metadata=obj.metadata.with_fields(**fields))


def was_in(environment: str = "integration", days: float = LONG_AGO, **fields: Any) -> DeploymentRecord:
    """A deployment record that was never verified, and no longer runs."""
    bare = {"verified_at": None, "signed_off_at": None, "running_since": None, "images": ()}
    return builders.deployment_record(environment, **{**bare, "deployed_at": ago(days), **fields})


def build(
    number: int,
    *deployment_records: DeploymentRecord,
    days: float = LONG_AGO,
    status: dict[str, Any] | None = None,
    **spec: Any,
) -> Release:
    made = builders.release(f"{number}.0.0", passed=deployment_records, **{"source": None, "creator": None, **spec})
    return with_meta(
        with_status(made, **{"digest": digest(str(number)), **(status or {})}), creation_timestamp=ago(days)
    )


def ran(
    number: int, to: str = "integration", days: float = LONG_AGO, status: dict[str, Any] | None = None, **given: Any
) -> Promotion:
    """A promotion that has succeeded."""
    name = given.pop("name", f"{number}-{to}")
    times = dict.fromkeys(("created", "started", "deployed", "finished"), ago(days))
    fields = {"release_name": named(number), "to": to, "phase": Phase.SUCCEEDED, **times, **given}
    return with_status(builders.promotion(name, **fields), **{"application": "payments", **(status or {})})


def refused(number: int, to: str = "integration", days: float = LONG_AGO, **given: Any) -> Promotion:
    """A promotion that ended before it started."""
    return ran(number, to, days, **{"phase": Phase.REJECTED, "started": None, "deployed": None, **given})


def change_for(
    number: int | None,
    phase: Any = ChangePhase.CLOSED,
    days: float = LONG_AGO,
    status: dict[str, Any] | None = None,
    **spec: Any,
) -> ChangeRequest:
    """Without a number, it is about no release."""
    made = builders.change(spec.pop("name", f"chg-{number or 0}"), approvals=(), phase=phase, seen=ago(days))
    fields = made.spec.dump() | {"releaseRef": {"name": named(number)} if number else None} | spec
    if number is None and "releases" not in spec:
        made = made.with_fields(spec=made.spec.with_fields(release_ref=None))
    else:
        made = made.with_fields(spec=type(made.spec).model_validate(fields))
    return with_meta(with_status(made, **(status or {})), creation_timestamp=ago(days))


def target(number: int, application: str = "payments", **fields: Any) -> TargetStatus:
    row = {
        "application": application,
        "namespace": "payments-production",
        "release": f"{application}-{number}.0.0",
        "version": f"{number}.0.0",
        "digest": digest(str(number)),
        "plan_digest": PLAN_DIGEST,
        "promotion_uid": "uid-running",
        "promotion": "running",
        "state": "Verified",
        "deployed_at": ago(LONG_AGO),
    }
    return TargetStatus.model_validate(row | fields)


def place(name: str, *running: int | TargetStatus, status: dict[str, Any] | None = None, **spec: Any) -> Environment:
    """An environment, in which these releases run."""
    targets = [target(each) if isinstance(each, int) else each for each in running]
    return with_status(builders.environment(name, _TIERS[name], **spec), targets=targets, **(status or {}))


def stack_of(*objects: object, revisions: int = 0) -> Stack:
    environments = [each for each in objects if isinstance(each, Environment)]
    return Stack(
        releases={each.metadata.name: each for each in objects if isinstance(each, Release)},
        promotions=[each for each in objects if isinstance(each, Promotion)],
        changes=[each for each in objects if isinstance(each, ChangeRequest)],
        environments=environments,
        effective={each.metadata.name: merge_baseline(each, None, environments) for each in environments},
        standard_changes=[each for each in objects if isinstance(each, StandardChange)],
        revisions=revisions,
    )


def by_number(found: dict[str, Need]) -> dict[int, Need]:
    prefix = "payments-"
    return {int(name.removeprefix(prefix)[0]): need for name, need in found.items() if name.startswith(prefix)}
