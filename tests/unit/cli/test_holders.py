"""Who holds a role, and what is required that nobody may give."""

from typing import Any

from lockflight.cli.approvals.rights import RbacSubject, Right, SubjectRights, findings
from tests.unit.cli.fakes import promotion, run
from tests.unit.cli.test_plan import stack

RULES: list[dict[str, Any]] = [{"spec": {"entry": {"evidence": ["unit-tests"], "signed": ["pen-test"]}}}, {"spec": {}}]
CI = RbacSubject("ServiceAccount", "system:serviceaccount:payments:ci")
_RESOURCES = {"approve": "approvalroles", "sign-off": "approvalroles", "attest": "evidencetypes"}
ROLES = {
    ("Role", verb): {
        "metadata": {"name": verb},
        "rules": [{"resources": [resource], "resourceNames": ["business", "cab"], "verbs": [verb]}],
    }
    for verb, resource in _RESOURCES.items()
}
BINDINGS = [
    {"roleRef": {"kind": "Role", "name": verb}, "subjects": [{"kind": "Group", "name": verb}]} for verb in _RESOURCES
]
"""Each verb is granted for the same two names, to a group that is called like the verb."""


def _held(*types: str, wildcard: bool = False) -> SubjectRights:
    return SubjectRights(CI, tuple(Right("attest", "evidencetypes", kind) for kind in types), wildcard)


def _evidence(held: SubjectRights) -> list[str]:
    return [text.split(",")[0] for text in findings([held], RULES, "payments") if "evidence" in text]


def test_evidence_that_nobody_may_attest_is_a_finding() -> None:
    assert _evidence(_held("unit-tests", "pen-test")) == []
    assert _evidence(_held("unit-tests")) == ["environments of payments require evidence pen-test"]


def test_a_wildcard_does_not_permit_attesting() -> None:
    assert len(_evidence(_held("unit-tests", "pen-test", wildcard=True))) == 2


def test_whoever_resumes_a_canary_needs_to_attest_and_not_to_approve() -> None:
    rules = [{"spec": {"canary": {"role": "sre"}}}]
    assert list(findings([_held("sre")], rules, "payments")) == []
    (finding,) = findings([_held()], rules, "payments")
    assert "people.attesters.sre" in finding


def test_a_plan_names_only_those_who_have_the_verb_for_the_step() -> None:
    api = stack(promotion("2.4.0", "uat", phase="AwaitingSignOff"))
    api.rbac |= {"roles": list(ROLES.values()), "rolebindings": BINDINGS}
    text = run(api, "plan", "payments-2.4.0", "--env", "production").stdout
    assert "waits for business to sign off payments-2.4.0 in uat (ask Group sign-off)" in text
    assert "waits for CAB (2 people) to approve the new change (ask Group approve)" in text
