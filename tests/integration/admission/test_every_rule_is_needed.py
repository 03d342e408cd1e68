"""Each attack succeeds if only its rule is missing."""

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any

import pytest
import yaml

from lockflight.admission.manifest import PREFIX
from lockflight.admission.shipped import policies
from lockflight.devcluster.external import ClusterLike

from .attacks import ATTACKS, Attack
from .attacks_guard import PARTS, WRITERS, named
from .conftest import SHIPPED, VALUES, apply, await_policies, template
from .world import RefusedError, World, attempts, documents

LABEL = "without-rule"
TARGETS = ("guard", "guard-deletion", "namespaces", "break-glass", "deployer", "impersonation", "on-call")
"""Policies with rules about target namespaces."""
CLUSTER_WIDE = ("client-certificates", "cluster-resources")
"""Policies for cluster-scoped objects, which no binding can exclude. Other tests delete these policies."""
RULES = sorted({(attack.policy, attack.part or attack.says) for attack in ATTACKS if attack.policy not in CLUSTER_WIDE})
NAMESPACE = {rule: f"admission-without-{number}" for number, rule in enumerate(RULES)}


def _selected(**selector: object) -> dict[str, Any]:
    return {"namespaceSelector": selector}


def _without(policy: str, says: str, namespace: str) -> list[dict[str, Any]]:
    """The policy without one rule, or without a part of an expression, for one namespace."""
    found, binding, *_ = documents(SHIPPED[f"{policy}.yaml"])
    changed = deepcopy(found)
    if says in PARTS.values():
        variables = changed["spec"]["variables"]
        for variable in variables:
            variable["expression"] = " ".join(variable["expression"].split())
        assert any(says in variable["expression"] for variable in variables), f"no variable of {policy} has {says!r}"
        for variable in variables:
            variable["expression"] = variable["expression"].replace(says, "")
    else:
        kept = [v for v in found["spec"]["validations"] if says not in v["messageExpression"]]
        assert len(kept) < len(found["spec"]["validations"]), f"no rule of {policy} says {says!r}"
        # A policy needs one validation.
        changed["spec"]["validations"] = kept or [{"expression": "true"}]
    binding["spec"] |= {"policyName": namespace, "matchResources": _selected(matchLabels={LABEL: namespace})}
    for obj in (changed, binding):
        obj["metadata"] |= {"name": namespace, "labels": {LABEL: namespace}}
    return [changed, binding]


def _elsewhere(policy: str) -> dict[str, Any]:
    """The shipped binding, without the namespaces in which a rule is missing."""
    _, binding, *_ = documents(SHIPPED[f"{policy}.yaml"])
    # Deleting a namespace would otherwise be refused twice.
    owners = (policy, "namespaces") if policy == "guard-deletion" else (policy,)
    names = [NAMESPACE[rule] for rule in RULES if rule[0] in owners]
    where = binding["spec"].get("matchResources", _selected())
    also = {"key": LABEL, "operator": "NotIn", "values": names}
    where["namespaceSelector"].setdefault("matchExpressions", []).append(also)
    binding["spec"]["matchResources"] = where
    return binding


def _everywhere(stack: str) -> Iterator[dict[str, Any]]:
    """The stack's permissions for people in every namespace."""
    for obj in documents(stack):
        if obj["kind"] in {"Role", "RoleBinding"} and obj["metadata"].get("namespace") == VALUES["stack"]:
            obj["kind"] = "Cluster" + obj["kind"]
            obj["metadata"] = {"name": "admission-" + obj["metadata"]["name"]}
            if "roleRef" in obj:
                if obj["roleRef"]["kind"] == "Role":
                    obj["roleRef"] |= {"kind": "ClusterRole", "name": "admission-" + obj["roleRef"]["name"]}
                obj["subjects"] += _ROBOT if obj["metadata"]["name"].endswith(_ROBOTS) else []
            yield obj


_ROBOTS = ("approve-cab", "-approver", "-release-manager", "waive-test-lead", "-waiver")
"""The service account also has these people's permissions, so that it is refused only because it is not a person."""
_ROBOT = [{"kind": "ServiceAccount", "name": "robot", "namespace": VALUES["stack"]}]


@pytest.fixture(scope="module")
def without(cluster: ClusterLike, world: World) -> Iterator[Mapping[tuple[str, str], World]]:
    """For each rule, a namespace in which only that rule is missing."""
    spaces = [
        {
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {
                "name": name,
                # A guard lets nobody work on our own objects in a target namespace.
                "labels": {LABEL: name} | ({"lockflight.dev/tier": "Production"} if rule[0] in TARGETS else {}),
                "annotations": {WRITERS: named(name)},
            },
        }
        for rule, name in NAMESPACE.items()
    ]
    changed = [obj for rule, name in NAMESPACE.items() for obj in _without(*rule, name)]
    rights = list(_everywhere(template(cluster, "lockflight-stack", values=VALUES)))
    ours = yaml.dump_all([*spaces, *changed, *rights], Dumper=yaml.CSafeDumper)
    bindings = [_elsewhere(policy) for policy in {policy for policy, _ in RULES}]
    apply(cluster, ours)
    apply(cluster, yaml.safe_dump_all(bindings))
    try:
        yield {rule: world.elsewhere(name, **{LABEL: name}) for rule, name in NAMESPACE.items()}
    finally:
        # The namespaces stay: emptying them would take the cluster minutes.
        for plural in ("validatingadmissionpolicybindings", "validatingadmissionpolicies"):
            world.send("admin", "DELETE", f"/apis/admissionregistration.k8s.io/v1/{plural}?labelSelector={LABEL}")
        cluster.kubectl("delete", "--ignore-not-found", "--wait=false", "-f", "-", stdin=yaml.safe_dump_all(rights))
        names = [PREFIX + policy for policy in {policy for policy, _ in RULES}]
        cluster.kubectl("delete", "validatingadmissionpolicybinding", *names)
        apply(cluster, "\n---\n".join(SHIPPED.values()))
        await_policies(world)


def test_every_rule_has_an_attack() -> None:
    silent = [
        f"{stem}: {validation['messageExpression']}"
        for stem, text in policies().items()
        # A policy that only warns stops no attack.
        if not stem.startswith("stamp") and documents(text)[1]["spec"]["validationActions"] != ["Warn"]
        for validation in documents(text)[0]["spec"]["validations"]
        if not any(f"{a.policy}.yaml" == stem and a.says in validation["messageExpression"] for a in ATTACKS)
        and not any(words in validation["messageExpression"] for words in (*STAMPED, *OVER_BUDGET, *SLIPS, *ON_CALL))
        # The other lists have the same text: what the first one shows holds for them.
        and (stem == "people-changerequests-approvals.yaml" or not stem.startswith("people-"))
    ]
    assert not silent


STAMPED = (
    "by must be your own user name",
    "groups must be the groups",
    "annotation lockflight.dev/",
    "the creator of this object is unknown",
)
"""Rules that have no effect while a stamp replaces forged values. See test_strict_clients and test_attacks."""
SLIPS = ("is a target of stack", "default is no stack", "drops null from Helm values")
"""They catch mistakes, not attacks: see test_freeze_place.py and test_null_values.py."""
ON_CALL = ("on call, you can",)
"""They only apply to people with that job. test_on_call_job.py has each refuse a request, by its own message."""
OVER_BUDGET = ("valuesFrom has too many new entries",)
"""Rules for what is too large to be checked in parts, which takes rights of its own to try. See test_accepted."""


STOPPED_TWICE = {
    "the operator drops an approval",
    "prolonging an opening",
    "approving an environment without the right",
    "cluster-admin by binding approves an environment",
    "system:masters approves an environment",
    "a robot approves an environment",
}
"""Rules that other rules or conditions also enforce."""


ALONE = [a for a in ATTACKS if a.name not in STOPPED_TWICE and a.policy not in CLUSTER_WIDE]


@pytest.mark.parametrize("attack", ALONE, ids=lambda attack: attack.name)
def test_an_attack_succeeds_without_its_rule(without: Mapping[tuple[str, str], World], attack: Attack) -> None:
    there = without[attack.policy, attack.part or attack.says]
    for _ in attempts(attack.name):
        try:
            attack.act(there, attack.who)
        except RefusedError as error:
            # The shipped policy until the exchange takes effect; what is left of it never.
            if f"'{PREFIX}{attack.policy}'" not in error.message:
                raise
        else:
            return
