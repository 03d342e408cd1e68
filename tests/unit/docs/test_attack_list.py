"""Every attack that an expert would try first has a test."""

import pytest

from tests.integration.admission.attacks import ATTACKS
from tests.unit.docs.test_claims import defined

LIST: dict[str, tuple[str, ...]] = {
    "forging by or groups": (
        "test_a_forged_name_is_overwritten",
        "test_forged_groups_are_overwritten",
        "test_every_list_refuses_incomplete_or_forged_entries",
    ),
    "editing, deleting and reordering entries": (
        "turning somebody's rejection",
        "putting another name on an entry",
        "removing an entry",
        "an entry in front of the others",
        "changing the order",
    ),
    "approving one's own change": ("the creator approves", "the requester approves", "the submitter approves"),
    "approving as its editor": ("an editor approves", "a governor approves their own edit of an environment"),
    "approving through a second role": (
        "another role",
        "test_a_quorum_needs_a_different_person_for_every_required_place",
    ),
    # Two accounts are two people to the API server; what passes for a second one is tried.
    "approving through a second account": (
        "a deputy of oneself",
        "a deputy approves for the requester",
        "a relay approves for the creator",
    ),
    "approving as operator": ("the operator approves", "the operator approves an environment"),
    "approving as cluster-admin by binding": ("cluster-admin by binding approves", "a wildcard verb on the role"),
    "approving as system:masters": ("system:masters approves", "system:masters signs off", "system:masters reviews"),
    "editing requestedBy to get round four eyes": ("another requester, so that the first one may approve",),
    "approving an unseen plan": (
        "approving before there is a plan",
        "approving high risk without saying which plan",
    ),
    "approving while the plan lags behind the spec": (
        "approving while the plan lags behind the spec",
        "approving an environment before the operator saw its edit",
    ),
    "approving, then changing values, images, environment or rules": (
        "test_changed_configuration_voids_the_approvals",
        "test_an_image_swapped_by_an_environments_values_is_refused",
        "test_the_plan_includes_the_rules_but_not_the_title",
        "test_an_edit_of_who_approves_emergencies_lets_nobody_else_approve",
    ),
    "re-using an approval": (
        "test_a_finished_promotion_uses_up_the_approval",
        "using an approval again after an edit",
    ),
    "status on create": ("test_a_status_in_a_create_request_is_dropped",),
    "patching phase to Succeeded": ("a promotion set to Succeeded by hand",),
    "racing approvals and a spec edit": (
        "approving an older generation",
        "test_an_edited_change_can_be_approved_again",
    ),
    "a merge patch that drops a rejection": ("a merge patch that drops a rejection",),
    "filling the list so that no rejection fits": ("a fifth entry", "two entries in one request"),
    "a robot's approval": ("a service account with the right approves", "a robot approves an environment"),
    "a self-declared hotfix or calendar": (
        "test_an_unconfirmed_hotfix_waits_for_its_train",
        "test_only_a_confirmed_hotfix_skips_environments",
        "a new calendar",
        "a later cut-off",
    ),
    "deleting or shortening a future freeze": (
        "deleting a freeze",
        "the board shortens a freeze",
        "deleting a freeze that may still hold",
    ),
    "lowering a quorum": (
        "a lower quorum",
        "test_a_less_strict_value_is_a_problem_that_names_field_and_limit",
        "test_removing_governance_needs_the_approvals_that_it_required",
    ),
    "an Environment of tier Local aimed at production": (
        "test_an_environment_cannot_claim_a_lower_tier_than_its_namespace",
    ),
    "changing a namespace's labels by every subresource": (
        "a production namespace called local",
        "a label by the status subresource",
        "a label by the finalize subresource",
        "a label by PUT",
    ),
    "helm upgrade, kubectl edit, scale, exec and debug in production": (
        "helm upgrade in production, by its record",
        "kubectl edit in production",
        "kubectl scale in production",
        "exec in production, by whom the annotation names",
        "kubectl debug in production",
    ),
    "impersonating the deployer with the built-in edit role": (
        "test_the_role_edit_does_not_allow_impersonating_the_deployer",
        "a role to act as a deployer",
    ),
    "a chart that binds a role to a user": ("a chart that gives a user rights", "a chart that gives a group rights"),
    "a chart that brings a pod that writes there": ("a pod that a chart brought writes",),
    "deleting a Helm release Secret": ("deleting a record of Helm",),
    "deploying into another stack's namespace": (
        "test_a_namespace_of_another_stack_cannot_be_used",
        "a deployer in another namespace",
    ),
    "reading Secrets through valuesFrom": (
        "test_the_operator_reads_secrets_only_by_name_and_only_in_bound_stacks",
        "an environment that reads a Secret which its author may not",
    ),
    # No Environment names a kubeconfig yet: the schema knows no such field.
    "a kubeconfig with exec": ("test_an_unknown_field_is_named",),
    "a mutating policy that swaps the image": ("test_an_image_swapped_by_a_mutating_policy_fails_the_promotion",),
    "deleting a policy or its binding, or setting it to Warn": (
        "test_a_weakened_or_missing_binding_is_detected",
        "test_system_masters_cannot_delete_or_replace_them",
    ),
    "excluding one namespace": (
        "test_a_disabled_guard_is_detected_within_a_minute",
        "test_a_removed_tier_label_is_detected",
    ),
    "editing an AuditRecord": ("another label on an audit record", "the operator relabels an audit record"),
    "deleting the audit trail's namespace": ("deleting the namespace where the audit trail lies",),
}


@pytest.mark.parametrize("attack", LIST)
def test_the_attack_is_tried(attack: str) -> None:
    known = defined() | {attempt.name for attempt in ATTACKS}
    assert set(LIST[attack]) - known == set()


def test_there_are_as_many_attempts_as_were_asked_for() -> None:
    assert len({attempt.name for attempt in ATTACKS}) == len(ATTACKS) >= 80
