"""Who else can write in a target namespace, and which of their fields the next deployment removes."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.common import GUARD_LABEL, TIER_LABEL, Tier
from lockflight.api.environment_rules import DriftStatus
from lockflight.policy.targets.access.guard import TargetNamespace, guard_settings
from lockflight.workflow.plans.added_fields import find_removed_fields
from lockflight.workflow.plans.writers import read_removed_fields, read_roles, writers_in
from tests.unit.policy.builders import NOW, digest, environment
from tests.unit.workflow.target import NAMESPACE, PRODUCTION, Object, Target, deployment, manifest, with_status

ADDED = {"Deployment/app": "/spec/template/spec/containers/0/args"}
CHECKED = environment(drift={"mode": "Detect"})
CORRECTED = environment(drift={"mode": "Correct"})


def edited(manager: str | None = "kubectl-edit", **container: Any) -> Object:
    """The live Deployment, in whose container ``manager`` has set fields."""
    own = {'k:{"name":"app"}': {f"f:{field}": {} for field in container}}
    fields = {"f:spec": {"f:template": {"f:spec": {"f:containers": own}}}}
    entries = [{"manager": manager, "operation": "Update", "fieldsV1": fields}] if manager else []
    return deployment(**container) | {"metadata": {"name": "app", "managedFields": entries}}


def debugged() -> Target:
    target = Target(deployment())
    target.stores(deployment())
    target.live = [edited(args=["--debug"])]
    return target


async def removed(target: Target, where: Any = PRODUCTION) -> dict[str, str]:
    planned = await target.planned()
    found = await find_removed_fields(target.deps, where, where.spec, "payments", planned, target.revisions)
    return {each.object: each.detail for each in found}


def drifted(state: str | None) -> Any:
    row = DriftStatus(
        application="payments", namespace=NAMESPACE, state="Drifted", digest=state and digest(state), since=NOW
    )
    return with_status(CHECKED, drift=(row,))


@pytest.mark.parametrize(
    ("where", "expected"),
    [(PRODUCTION, ADDED), (CHECKED, {}), (CORRECTED, {}), (drifted(None), {}), (drifted("a"), ADDED)],
)
async def test_added_fields_are_looked_for_unless_the_drift_check_has_found_none(where: Any, expected: Object) -> None:
    assert await removed(debugged(), where) == expected


async def test_added_fields_are_read_again_after_thirty_seconds_or_another_revision() -> None:
    target = debugged()
    live, target.live = target.live, []
    assert await removed(target) == {}
    target.live = live
    target.clock.advance(timedelta(seconds=29))
    assert await removed(target) == {}
    target.clock.advance(timedelta(seconds=1))
    assert await removed(target) == ADDED
    target.stores(readable=False)
    assert await removed(target) == {}


async def test_an_outage_keeps_the_last_result_for_the_same_drift() -> None:
    target = debugged()
    for state in "ab":
        await removed(target, drifted(state))
    target.clock.advance(timedelta(minutes=1))
    target.goes_down()
    assert [await removed(target, drifted(state)) for state in "ab"] == [{}, ADDED]


async def test_a_helm_release_that_the_plan_does_not_deploy_keeps_its_fields() -> None:
    target = debugged()
    target.helm.records.clear()
    target.stores(deployment(), helm_release="payments-other")
    assert await removed(target) == {}


IGNORING = environment(drift={"mode": "Detect", "ignore": ["/spec/template/spec/containers/0/image"]}).spec
HOOK = deployment(image="a") | {"metadata": {"name": "app", "annotations": {"helm.sh/hook": "pre-install"}}}
FIELDS = {
    "an added field": (edited(args=["x"]), {}, ["args"]),
    "one that admission has added": (edited(None, args=["x"]), {}, []),
    "one in a hook": (edited(args=["x"]), {"manifests": [HOOK]}, []),
    "one in a deleted environment": (edited(args=["x"]), {"spec": None}, ["args"]),
    "a changed field": (edited(image="b"), {}, []),
    "a changed field on request": (edited(image="b"), {"with_changed": True}, ["image"]),
    "an ignored one": (edited(image="b"), {"with_changed": True, "spec": IGNORING}, []),
}


@pytest.mark.parametrize(("live", "given", "expected"), FIELDS.values(), ids=FIELDS)
async def test_which_fields_of_others_are_removed(live: Object, given: Object, expected: list[str]) -> None:
    target = Target()
    target.live = [live]
    arguments = {"spec": PRODUCTION.spec, "manifests": [deployment(image="a")], "revisions": (), **given}
    found = await read_removed_fields(target.deps, NAMESPACE, **arguments)
    assert [[path[-1] for path in paths] for _, paths in found] == [[field] for field in expected]


@pytest.mark.parametrize(
    ("labels", "enforced", "is_guarded"),
    [
        ({TIER_LABEL: "UAT"}, Tier.UAT, True),
        ({TIER_LABEL: "UAT"}, Tier.PRODUCTION, False),
        ({TIER_LABEL: "UAT", GUARD_LABEL: "Audit"}, Tier.UAT, False),
        ({TIER_LABEL: "Local"}, Tier.LOCAL, False),
        (None, Tier.UAT, False),
    ],
)
def test_only_a_guard_that_refuses_proves_who_wrote(labels: Object | None, enforced: Tier, is_guarded: bool) -> None:
    target = Target()
    target.options(guarded=frozenset({enforced}))
    if labels is not None:
        target.deps.store.put_namespace(TargetNamespace(NAMESPACE, labels, settings=guard_settings(labels, {})))
    assert writers_in(target.deps, NAMESPACE, PRODUCTION.spec, ()).is_guarded is is_guarded


ON_CALL = [{"level": "View", "purpose": "OnCall", "subjects": [{"kind": "Group", "name": "sre"}]}]


@pytest.mark.parametrize(
    ("spec", "controlled_checked_on_call"),
    [
        (None, (True, False, False)),
        (environment("test", "SystemTest").spec, (False, False, False)),
        (environment("uat", "UAT", access=ON_CALL).spec, (True, False, True)),
        (CHECKED.spec, (True, True, False)),
    ],
)
def test_what_an_environment_says_about_its_writers(spec: Any, controlled_checked_on_call: tuple[bool, ...]) -> None:
    writers = writers_in(Target().deps, NAMESPACE, spec, ())
    assert (writers.is_controlled, writers.checks_drift, writers.has_on_call) == controlled_checked_on_call


async def test_only_roles_that_a_promotion_has_deployed_explain_the_keys_of_others() -> None:
    target = Target()
    approved, by_hand = (manifest("Role", name, rules=[{"verbs": ["update"]}]) for name in ("approved", "by-hand"))
    target.stores(approved, deployment(), helm_release="payments-operator")
    target.stores(by_hand, helm_release="payments-by-hand", promotion_uid="")
    target.stores(readable=False)
    entry = {"manager": "operator", "operation": "Update", "fieldsV1": {"f:data": {"f:token": {}}}}
    filled = manifest("Secret", "app", data={"token": "eA=="}, metadata={"managedFields": [entry]})
    assert await read_roles(target.deps, NAMESPACE, target.revisions, [deployment()]) == []
    assert await read_roles(target.deps, NAMESPACE, target.revisions, [deployment(), filled]) == [approved]
