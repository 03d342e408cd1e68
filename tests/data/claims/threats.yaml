# The attacks behind docs/threat-model.md. tests/unit/docs/test_claims.py checks the names.
# `attempts` are from tests/integration/admission/attacks*.py. Each is made on a real API server, is refused by one
# policy, and succeeds without that policy.
Who decided:
- attack: writing somebody else's name or groups into an approval
  defense: the API server replaces both with the requester's, then checks them again
  tests:
  - test_a_forged_name_is_overwritten
  - test_forged_groups_are_overwritten
  - test_an_incomplete_or_forged_entry_is_refused
- attack: changing, moving, or removing an entry, such as a rejection
  defense: existing entries cannot be changed. Only the operator removes any, from rules, and never a rejection of
    the current generation
  tests:
  - test_the_operator_removes_only_what_it_counts_and_no_current_rejection
  attempts:
  - turning somebody's rejection
- attack: filling the list so that nobody can reject
  defense: one entry per request, four per person and version. The last places are reserved for rejections and withdrawals
  tests:
  - test_rejections_and_withdrawals_fit_into_a_full_list
  attempts:
  - a fifth entry
- attack: having an abort or a hold recorded under somebody else's name
  defense: the annotation `lockflight.dev/last-edit` can only name who writes that version
  attempts:
  - aborting in somebody else's name
- attack: a user name with a line break or an invisible character, to hide who edited an object
  defense: refused for all of Lockflight's objects
  attempts:
  - a user whose name is two lines edits a change
- attack: approving one's own change as creator, editor, or requester
  defense: the API server records who they are, and refuses them
  tests:
  - test_a_removed_or_changed_creator_is_restored
  attempts:
  - the creator approves
- attack: approving, reviewing, or signing off a later release that contains one's own work
  defense: a change covers all releases since the running one. The API server refuses the authors in `status.covers`,
    and the gate reads what runs from Helm's storage
  tests:
  - test_the_author_of_a_release_in_between_cannot_approve
  - test_the_gate_does_not_rely_on_the_status_of_the_change
  - test_the_author_cannot_sign_off_although_the_release_has_been_in_uat
- attack: deleting one's own release first
  defense: the running releases, which cannot be deleted, keep its authors. A release that is deleted before the operator
    has seen it leaves no trace
  tests:
  - test_deleting_the_release_does_not_free_its_author
- attack: replacing the requester, so that the first one can approve
  defense: '`requestedBy` cannot be changed'
  attempts:
  - another requester, so that the first one may approve
- attack: approving one's own change through a deputy or a relay account
  defense: their decision is treated as that of the person they act for
  attempts:
  - a deputy approves for the requester
- attack: relaying a decision after the plan has changed
  defense: a relay has to name the plan digest. It is never filled in
  attempts:
  - a relay approves whatever the plan is now
- attack: filling an object with long lists of groups, until no rejection can be stored
  defense: their total size is limited, with room for rejections and withdrawals
  attempts:
  - filling the object with groups
- attack: using a relay account in the stack's own namespace, where developers may edit
  defense: relay accounts have to be in another namespace
  attempts:
  - a relay that whoever works in the stack could use
- attack: approving through the deputy of somebody who has left the CAB, or who creates releases
  defense: the rights of both are checked when the approval is used
  tests:
  - test_a_delegation_ends_when_the_principal_loses_the_role
  - test_a_deputy_of_a_revoked_approver_cannot_approve
  - test_with_separation_by_function_releasers_cannot_delegate_approvals
- attack: approving in another role, or without the right
  defense: '`approve` on `approvalroles/<role>` is required'
  attempts:
  - another role
- attack: approving as a cluster administrator or `system:masters`
  defense: wildcards do not count
  attempts:
  - cluster-admin by binding approves
- attack: approving as a service account, or as the operator
  defense: neither can decide
  attempts:
  - a service account with the right approves
- attack: 'approving under another name: another role on EKS, an OIDC prefix, an address in Git'
  defense: names are attributed to persons. In doubt, two names are one person
  tests:
  - test_the_policies_and_the_function_agree
  attempts:
  - raising with one role and approving with another
- attack: the same for sign-offs, reviews, waivers, and rules
  defense: the same
  attempts:
  - promoting with one role and signing off with another
- attack: deciding under a name of one's own choice, or a shared one
  defense: only a name that is attributed to a person can decide or delegate
  attempts:
  - approving with a session name of one's own choice
- attack: raising a change under such a name, and approving it as oneself
  defense: the name bars the person whom it may be, and a person has to submit the change
  attempts:
  - editing in an ordinary session and approving as oneself
- attack: a pipeline that names another commit than its own, or hides who started it
  defense: the Release has to agree with the job's token, and that person is barred
  attempts:
  - a CI job names another commit
- attack: changing how names are attributed
  defense: it is recorded, and where rules need approval, only emergencies and rollbacks enter until the baseline
    is approved again, judged under both versions
  tests:
  - test_an_approver_has_to_be_an_independent_person_under_both_identities
  - test_changed_identities_close_the_gate_until_the_baseline_is_approved_again
  - test_every_version_of_the_identities_is_recorded
- attack: approving, then leaving the CAB before the deployment
  defense: rights are checked again when the approval is used
  tests:
  - test_an_approval_does_not_count_after_the_permission_was_revoked
  - test_an_approval_counts_while_the_permission_exists
- attack: using a role that allows more than it should
  defense: tests try every action with every role
  tests:
  - test_only_the_intended_roles_can_do_each_job
- attack: holding the rights to create and to approve, unnoticed
  defense: '`lockflight rights` reports this. `independence: Function` prevents it'
  tests:
  - test_with_separation_by_function_releasers_cannot_approve
  - test_a_subject_that_can_create_and_approve_is_a_finding
  - test_a_wildcard_is_a_finding
  - test_the_auditor_can_list_permissions
What was decided:
- attack: approving before there is a plan, or an outdated one
  defense: refused if there is no plan for the current version
  attempts:
  - approving before there is a plan
- attack: approving an older version in a race with an edit
  defense: an approval names the version and the plan, and has to be current
  tests:
  - test_an_edited_change_can_be_approved_again
  attempts:
  - approving an older plan
- attack: approving a high risk without having looked at it
  defense: the approval has to name the plan
  attempts:
  - approving high risk without saying which plan
- attack: changing values or images after the approval
  defense: they are part of the plan digest
  tests:
  - test_changed_configuration_voids_the_approvals
  - test_an_image_swapped_by_an_environments_values_is_refused
- attack: setting the status when creating an object, through metadata, or by hand
  defense: dropped or refused
  tests:
  - test_a_status_in_a_create_request_is_dropped
  - test_metadata_in_a_status_patch_is_dropped
  attempts:
  - a promotion set to Succeeded by hand
- attack: adding evidence without the right, of another type, or with a wildcard
  defense: '`attest` on exactly this type is required, and checked again when the evidence is used'
  tests:
  - test_the_right_to_attest_is_checked_again_for_the_evidence_type
  attempts:
  - attesting evidence without the right
- attack: claiming evidence in a release that one creates
  defense: it counts only if the release's creator may add such evidence
  tests:
  - test_evidence_in_the_spec_counts_while_the_creator_may_attest_it
  - test_the_groups_of_whoever_creates_a_release_are_kept
- attack: quietly replacing one's own failed result, also by withdrawing it first or by promoting again
  defense: a replacement needs a reason, which approvers see. The gates ignore one without
  tests:
  - test_a_failure_stands_until_it_is_replaced_with_a_reason
  attempts:
  - one attest for each report
- attack: using evidence from another build
  defense: evidence is bound to the release digest
  tests:
  - test_evidence_for_another_digest_or_without_an_author_does_not_count
  attempts:
  - evidence for another digest
- attack: changing a failed result, or outvoting it
  defense: entries cannot be changed. One failure closes the gate, and only its author can replace it
  tests:
  - test_one_failure_closes_the_gate_despite_passes_by_others
  - test_a_failure_can_only_be_withdrawn_by_its_author
  attempts:
  - turning a failed result
- attack: forging a signature, or signing with an unknown key or identity
  defense: the operator checks it with what `entry.trust` contains
  tests:
  - test_forged_or_modified_attestations_do_not_count
  - test_a_forged_bundle_does_not_count
  - test_another_identity_does_not_count
  - test_a_bundle_of_another_sigstore_instance_does_not_count
- attack: leaving the log entry out of a keyless bundle, or reusing the signature of another digest
  defense: the trust root decides what a bundle needs, and the signed payload has to name the digest
  tests:
  - test_the_root_decides_what_a_bundle_needs
  - test_a_signature_cannot_be_moved_to_another_payload
- attack: calling a trusted reusable workflow from another repository, or naming a branch like a trusted ref
  defense: '`repository` of the identity is compared with the certificate, and `*` stops at `@`'
  tests:
  - test_an_identity_needs_its_root_issuer_subject_and_repository
- attack: replacing a trust root
  defense: only whoever installs the operator can. It needs no approval, but is recorded before the next deployment
  tests:
  - test_renewing_a_root_is_recorded_and_voids_no_approval
- attack: reusing a signature from another build or type, or from an expired certificate or key
  defense: the signature covers the charts' digests and the type. Certificates are checked for the time in the transparency
    log
  tests:
  - test_an_invalid_signature_closes_the_gate_with_a_reason
  - test_every_chart_of_the_release_must_be_a_subject_of_the_statement
  - test_a_certificate_that_had_expired_when_it_signed_does_not_count
  - test_the_gate_closes_when_the_signing_key_expires
- attack: shipping an image that was not built from the release's commit
  defense: gate Provenance compares signed provenance with it. An earlier release vouches for its commit only after
    it was checked
  tests:
  - test_provenance_names_the_commit_and_the_certificate_decides
  - test_an_earlier_release_vouches_only_if_it_was_checked
  - test_with_reviews_the_git_server_vouches_for_an_earlier_commit
  - test_an_emergency_never_skips_another_commit
- attack: hiding an image from the gates, in a hook, by chance, or until a later revision
  defense: the plan lists all images, and no other is applied
  tests:
  - test_every_image_that_may_run_needs_a_signature
  - test_an_image_of_the_second_rendering_is_not_applied
  - test_with_secret_values_an_image_of_a_later_revision_is_not_applied
- attack: giving one's own key the name of a trusted signer, or choosing a laxer rule by how a name is spelled
  defense: keys count by fingerprint, and roots by content. Names are normalized, and matched by whole parts
  tests:
  - test_a_key_of_the_same_name_in_another_environment_proves_nothing
  - test_the_rules_of_a_baseline_apply_in_addition
  - test_a_pattern_matches_whole_parts_of_a_name_however_it_is_spelled
  - test_a_mirror_does_not_change_the_rule
- attack: trusting one's own key in a stack
  defense: a stack can only trust keys that its baseline trusts
  tests:
  - test_a_stack_cannot_trust_more_signers_than_its_baseline
- attack: hiding the findings of a scan behind a clean one, a long list, or a new Release
  defense: only the same account replaces a scan, counts are never cut, and the audit trail has the findings by image
    digest. Once records are only in the archive, that holds for the last 200 images
  tests:
  - test_only_a_newer_scan_of_the_same_kind_and_account_replaces_findings
  - test_findings_beyond_the_list_block_even_if_all_listed_ones_are_waived
  - test_findings_outlive_their_release
  attempts:
  - taking back a scan report
- attack: dating a scan in the future
  defense: the operator stores the time of its arrival instead
  tests:
  - test_a_scan_from_the_future_ages_from_its_arrival
- attack: waiving required evidence, or that of one's own release
  defense: only where the environment allows it, by an independent person with a separate right
  tests:
  - test_waivers_that_do_not_count_say_why
  attempts:
  - an attester waives
- attack: reviewing one's own pull request
  defense: at least one reviewer must not be an author
  tests:
  - test_a_pull_request_needs_a_reviewer_who_is_not_an_author
- attack: aborting a finished promotion, so that its sign-off cannot be withdrawn
  defense: withdrawing does not depend on the version of the promotion
  tests:
  - test_a_sign_off_can_be_withdrawn_after_a_late_abort
- attack: continuing after a sign-off or evidence was withdrawn, even while Helm runs
  defense: the gate Order closes for all later environments. A deployment stops before its next component
  tests:
  - test_a_sign_off_that_is_withdrawn_while_helm_runs_stops_before_the_next_component
  - test_a_withdrawn_sign_off_closes_later_environments
  - test_all_later_environments_close
  - test_revoked_evidence_closes_later_environments
- attack: reporting external verification without the right, or when it is not open
  defense: '`attest` on the type that the role names is required, and it has to be open'
  tests:
  - test_a_result_that_does_not_count_leaves_the_verification_open
  attempts:
  - attesting a verification that Lockflight runs itself
- attack: skipping an environment
  defense: the gate Order, by digest
  tests:
  - test_no_environment_can_be_skipped
- attack: deleting an environment to shorten the path to production
  defense: an environment in use cannot be deleted. UAT and Production require every lower tier of the stack
  tests:
  - test_production_cannot_bypass_uat
  - test_an_environment_must_be_retired_before_deletion
  - test_lower_environments_that_a_release_did_not_pass_are_listed
  attempts:
  - deleting an environment that production promotes from
- attack: removing an application with the approval to deploy it, or the other way around
  defense: a change says which of the two it permits
  tests:
  - test_a_change_permits_either_a_deployment_or_a_removal
- attack: getting a removal approved, then deploying something else there
  defense: the approval is for what runs there, which is checked again before each Helm action
  tests:
  - test_the_approval_of_a_removal_binds_to_the_deployed_revisions
  - test_a_revision_deployed_by_hand_meanwhile_is_not_removed
- attack: creating a release again under the same name, with fewer requirements
  defense: requirements are part of the plan digest
  tests:
  - test_changed_requirements_make_another_plan
- attack: deploying other images as a rollback
  defense: only images that were verified there are accepted
  tests:
  - test_a_rollback_refuses_other_chart_bytes
- attack: deleting an environment and creating it again, so that old proofs count
  defense: proofs belong to the object's UID
  tests:
  - test_the_message_mentions_a_deleted_environment_of_the_same_name
- attack: bypassing a hold through automatic promotion
  defense: the gate Hold applies, and there is only one automatic attempt per release
  tests:
  - test_automatic_promotions_continue_after_a_hold
  - test_an_aborted_automatic_promotion_is_not_created_again
- attack: calling a release a hotfix
  defense: an approved change has to confirm it
  tests:
  - test_a_hotfix_needs_an_approved_change_to_skip_anything
  - test_only_a_confirmed_hotfix_skips_environments
- attack: creating a hotfix for something that production does not run
  defense: compared by digest with what runs
  tests:
  - test_a_hotfix_of_what_production_does_not_run_is_refused
  - test_a_hotfix_must_be_based_on_the_running_release
- attack: canceling the hotfix change after skipping the tests
  defense: without it, the release has to pass every environment
  tests:
  - test_a_hotfix_without_its_change_must_pass_every_environment
  - test_a_withdrawn_approval_is_seen_right_before_helm
- attack: claiming in `includes` to contain a fix
  defense: 'nothing in the API server: approvers see the claim, and it is on record'
- attack: calling a change an emergency
  defense: the emergency CAB has to approve it, for an accepted severity. It skips only the listed gates, and never
    deploys anything that ran nowhere
  tests:
  - test_only_an_approved_emergency_skips_gates
  - test_gates_that_are_not_listed_stay_closed
  - test_images_are_compared_with_the_environments_that_were_passed
- attack: approving one's own emergency
  defense: the same rules as for other changes
  attempts:
  - whoever raised an emergency lets it through
- attack: ratifying an emergency that one has approved, or accepting its debts, also through another role or a deputy
  defense: whoever approved it cannot do either
  tests:
  - test_the_roles_that_ratify_an_emergency
  - test_the_roles_that_can_accept_a_debt
  - test_deputies_of_approvers_cannot_accept_a_debt
- attack: removing debts
  defense: only the operator writes them, and editing the change does not affect them
  tests:
  - test_editing_the_change_removes_no_debts
  attempts:
  - settling what an emergency owes by hand
- attack: deleting a running promotion or a release in use, directly or through the garbage collector
  defense: refused. These objects cannot have owners
  attempts:
  - deleting a promotion under way
- attack: a GitOps tool that prunes or replaces objects in use
  defense: pruning is refused. A replaced object starts without approvals
  tests:
  - test_pruning_an_object_in_use_is_refused_with_a_fix
  - test_a_recreated_object_starts_without_approvals
- attack: a pipeline that takes a rejected or unprocessed promotion for finished
  defense: its status is failed or in progress
  tests:
  - test_every_situation_has_the_expected_health
  - test_an_object_without_status_is_progressing
The rules:
- attack: creating one's own environment, calendar, or pattern with weaker rules
  defense: needs the right `govern`, which no delivery role has
  tests:
  - test_no_delivery_role_governs_and_no_rule_maker_delivers_or_decides
  attempts:
  - an environment with less soak
- attack: an environment below the minimum of its tier
  defense: 'it is closed: `EnvironmentInvalid`'
  tests:
  - test_an_environment_cannot_be_less_strict_than_its_tier
- attack: weakening a rule alone
  defense: with governance, others have to approve the edit. Until then, the approved version stays in force
  tests:
  - test_an_edit_of_who_approves_emergencies_lets_nobody_else_approve
  attempts:
  - an edit declared in force
- attack: having a rule approved by the people it restricts, or by somebody who has left
  defense: whoever may create releases or promotions does not count, and rights are checked again until the approval
    is complete
  tests:
  - test_the_rights_of_approvers_are_checked_again
  - test_an_unsealed_approval_of_a_standard_change_ends_when_the_approver_loses_the_role
  attempts:
  - whoever may create releases approves an environment
- attack: removing governance, or deleting what it protects
  defense: the current rule applies to its own removal
  tests:
  - test_removing_governance_needs_its_own_approval
  attempts:
  - deleting the baseline that asks for approvals
- attack: deleting an environment and creating it again, or one upstream of it
  defense: it starts without approval. The path upstream is part of what is approved
  tests:
  - test_a_recreated_environment_needs_new_approvals
  - test_a_change_of_upstream_environments_needs_approval
- attack: having a rule approved in the browser that was edited after it was opened
  defense: the decision names the version that the page showed
  tests:
  - test_a_rule_is_decided_only_in_the_version_that_was_shown
- attack: approving one's own commit that a GitOps tool applies as a rule
  defense: 'nothing in the API server: it only sees the tool. Keep approvers out of the group that may merge'
- attack: shortening, narrowing, or deleting a freeze
  defense: needs the right `lift` or `govern`
  attempts:
  - the board shortens a freeze
- attack: adding a RoleBinding or cluster-wide rights for a target by hand
  defense: the gate AccessLadder checks the existing rights right before Helm starts
  tests:
  - test_a_new_role_binding_is_noticed_right_before_helm
  - test_all_other_subjects_are_checked
  - test_every_binding_that_reaches_the_namespace_counts
- attack: granting more access in production than upstream in `spec.access`
  defense: 'closed: `EnvironmentInvalid`, `AccessAboveUpstream`'
  tests:
  - test_an_entry_above_the_limit_is_a_problem
  - test_access_above_upstream_closes_the_gate
- attack: using a service account with cluster-wide rights
  defense: if developers can use it, it counts as a developer
  tests:
  - test_programs_that_developers_can_control_count_as_developers
  - test_accounts_in_the_stacks_namespaces_count_as_developers
- attack: declaring a delivery team as operations
  defense: whoever may create releases cannot be operations
  tests:
  - test_operations_with_permission_to_create_releases_close_the_gate
- attack: misusing the access user with a compromised operator
  defense: it can only bind three roles, to people by name
  attempts:
  - the user of access rights binds cluster-admin
- attack: a compromised operator granting View, Operate, or Edit that nobody requested
  defense: 'nothing in the API server: a policy cannot see other objects. The guard still refuses writes, and the
    access is shown'
- attack: granting more access by editing `spec.access` without approval
  defense: with governance, access is added only after approval, and removed immediately
  tests:
  - test_only_additional_access_needs_an_approved_rule
- attack: keeping an emergency's temporary access after its end
  defense: it is removed on time, or when the operator starts. Copies of it close the gate AccessLadder
  tests:
  - test_temporary_access_ends_on_time
  - test_expired_access_is_revoked_when_the_operator_starts
  - test_temporary_access_ends_with_the_change
  - test_temporary_access_does_not_close_the_access_ladder
- attack: approving an emergency that gives oneself access
  defense: approvers get no access, nor do groups that contain them
  tests:
  - test_a_group_with_an_approver_gets_no_access
  - test_groups_get_no_access_after_an_approval_by_a_deputy
  - test_approved_access_is_granted_except_to_approvers
  - test_access_is_not_granted_before_the_approval
- attack: keeping that access after its end, while the operator is down
  defense: 'nothing in the API server: a RoleBinding does not expire. In UAT and Production, it only allows reading'
- attack: rights from a cloud's IAM, or unknown members of a group
  defense: 'nothing in the API server: it does not know about them. Keep operations and delivery groups apart in your
    identity provider'
- attack: using production data in a lower environment
  defense: the gate DataPolicy. No rule can allow it below Production
  tests:
  - test_no_rule_lets_production_data_below_production
  - test_a_forbidden_label_is_reported_with_object_and_reference
  - test_data_cannot_exceed_the_label_of_its_namespace
- attack: hiding it with a wrong label or declaration
  defense: labels and declarations have to agree. In guarded namespaces, nobody else can change labels
  tests:
  - test_a_chart_cannot_change_the_class_of_existing_data
  - test_a_label_that_contradicts_the_declaration_is_refused
- attack: production data without a label, or relabeled where no guard applies
  defense: 'nothing in the API server: it does not look at the data'
- attack: pointing a Local environment at production, or claiming another stack's namespace
  defense: 'the labels of the Namespace decide: gate Binding'
  tests:
  - test_a_missing_or_unbound_namespace_is_reported
  - test_a_namespace_of_another_stack_cannot_be_used
- attack: changing these labels, also through subresources
  defense: needs the right `bind`
  attempts:
  - a production namespace called local
- attack: deleting or weakening a policy
  defense: the self-test notices it and closes UAT and Production. Static policies cannot be changed through the API
  tests:
  - test_a_weakened_or_missing_binding_is_detected
  - test_system_masters_cannot_delete_or_replace_them
- attack: weakening the guard for one namespace, or removing its labels
  defense: a virtual user tests the guard of every namespace, every minute (in turns beyond 20 requests) and before
    each Helm call
  tests:
  - test_a_disabled_guard_is_detected_within_a_minute
  - test_a_removed_tier_label_is_detected
  - test_a_namespace_without_labels_is_tested_while_in_use
- attack: acting as this virtual user
  defense: all of its writes are refused. Roles that name it need the right `bind`
  tests:
  - test_the_user_of_the_self_test_has_no_other_permissions
  attempts:
  - the probe in production
- attack: doing any of this while the operator is down
  defense: the policies are in the API server and do not need the operator
  tests:
  - test_an_attack_is_refused
- attack: doing any of this on Kubernetes 1.31 to 1.35, or while the webhook is down
  defense: the same policies check what the webhook or the client has filled in
  tests:
  - test_the_webhook_stamps_exactly_like_the_policies
  - test_every_expression_of_policies_and_crds_compiles_on_the_oldest_server
  - test_a_missing_or_forged_creator_is_refused
  - test_recorded_identities_cannot_be_changed
- attack: changing a decision with a compromised webhook
  defense: it is not called for requests that have their stamps, as those of `kubectl lockflight` and the web pages
    do. For others, nothing stops it
  tests:
  - test_complete_and_unrelated_requests_never_reach_the_webhook
- attack: widening what the webhook is called for, with its account or the operator's
  defense: its account can only change `caBundle`, and the operator's nothing
  tests:
  - test_the_webhook_can_only_publish_its_certificate
Past the gates:
- attack: changing something in a guarded namespace with Helm or kubectl
  defense: only the deployer, cluster controllers, and named writers may write
  attempts:
  - cluster-admin creates something in production
- attack: deleting a guarded namespace
  defense: it needs emergency access, or the namespace has to leave its stack first. Both are recorded
  attempts:
  - cluster-admin deletes the namespace of production
- attack: working inside pods
  defense: refused, even for named writers
  attempts:
  - exec in production, by whom the annotation names
- attack: editing, deleting, or forging Helm's records
  defense: only the deployer may write them, and a writer that is named for one Helm release
  attempts:
  - deleting a record of Helm
- attack: a pod from a chart that changes its own namespace
  defense: its service account is not a named writer
  attempts:
  - a pod that a chart brought writes
- attack: a chart that grants rights to people
  defense: a deployer can grant roles only to service accounts of its namespace
  attempts:
  - a chart that gives a user rights
- attack: impersonating the deployer
  defense: it is not a service account, so the role `edit` does not include it. Roles that name it need the right
    `bind`
  tests:
  - test_the_role_edit_does_not_allow_impersonating_the_deployer
  attempts:
  - a role to act as a deployer for some verbs
- attack: adding oneself as a writer
  defense: needs the right `bind`
  attempts:
  - naming oneself in the annotation
- attack: adding oneself as a writer as a cluster administrator, even for five seconds
  defense: not prevented, but recorded on the Namespace and as an unauthorized change
  tests:
  - test_guard_changes_stay_on_the_namespace_until_recorded
  - test_a_temporary_writer_is_recorded_with_the_person_who_added_it
  - test_changes_to_a_guard_are_recorded_with_their_author
- attack: getting the token of a cluster controller with `edit` in kube-system
  defense: only those who run the controllers can create these tokens
  attempts:
  - a token of the garbage collector, with edit in kube-system
- attack: promoting a canary by hand, or skipping its analysis
  defense: of a Rollout's status, people can only set `abort`; to resume needs the role, and to skip also an emergency
  tests:
  - test_anybody_can_abort_a_rollout_but_not_promote_it
  - test_any_other_decision_is_refused
- attack: misusing a controller that a profile allows
  defense: its lines are limited to objects and fields; none can change Helm's records, and only those of canaries
    can run another image or command
  tests:
  - test_no_profile_can_change_what_runs_or_helms_records
  - test_a_write_beyond_the_limits_of_its_line_is_refused
- attack: impersonating a controller
  defense: controllers have to prove the UID of their service account
  attempts:
  - acting as a controller by impersonation
- attack: misusing such a token anyway
  defense: controllers that may write everything can only do what they are made for
  attempts:
  - the garbage collector brings another image
- attack: approving a client certificate in somebody else's name as a cluster administrator
  defense: needs `approve` on the signer, by name
  tests:
  - test_without_the_policy_an_administrator_could_approve_changes_as_others
  attempts:
  - a cluster administrator signs himself a board
- attack: emergency access without an end, a reason, or the right
  defense: a right and a reason are required, and it ends after four hours at most
  tests:
  - test_break_glass_access_ends_by_the_servers_clock
  - test_changes_made_with_break_glass_access_need_a_review
  attempts:
  - breaking the glass without the right
- attack: running pods or creating tokens in the operator's namespace
  defense: it is guarded like production
  attempts:
  - minting a token of the operator
- attack: deploying to another stack's namespace
  defense: a deployer only has rights in its own namespace, and in further namespaces, which no stack can own
  tests:
  - test_a_deployer_has_no_access_to_other_namespaces
  - test_a_namespace_of_another_stack_cannot_be_used
- attack: a chart with cluster-scoped objects, other namespaces, or Helm records
  defense: refused before anything is applied, unless the environment allows the cluster-scoped resource or the namespace
  tests:
  - test_charts_with_objects_in_other_namespaces_are_rejected
  attempts:
  - a chart with a cluster role that its environment does not allow
- attack: a cluster add-on whose chart grants cluster-wide rights to people, or replaces Lockflight's own roles or
    policies
  defense: the deployer can bind ClusterRoles only to service accounts in its own namespace and to `kube-system/horizontal-pod-autoscaler`,
    which no release can use, and cannot change objects whose names begin with `lockflight`
  attempts:
  - a chart that gives a user rights in the whole cluster
- attack: a chart that needs more rights than its deployer has
  defense: Kubernetes refuses it
  tests:
  - test_missing_permissions_of_the_deployer_are_named
- attack: a chart that prints a secret value in an error message
  defense: charts are planned without secret values, and such messages are not shown
  tests:
  - test_a_failing_chart_cannot_reveal_a_secret
  - test_helms_message_is_hidden_if_it_may_contain_secrets
- attack: a chart that installs more once the cluster has new APIs, after the approval
  defense: 'what charts see of the cluster decides on the plan: it needs another approval'
  tests:
  - test_an_approval_does_not_cover_what_a_chart_adds_for_new_apis
- attack: a chart that shows approvers something else than it applies, with `lookup` or `.Release`
  defense: plans contain installation and upgrade. What Helm has rendered is compared with the plan before any of
    it is applied
  tests:
  - test_an_object_that_is_not_in_the_plan_is_never_applied
  - test_an_object_of_the_plan_cannot_disappear
  - test_an_upgrade_lists_what_the_chart_only_adds_then
  - test_nothing_is_applied_if_a_chart_renders_something_else_than_approved
  - test_a_chart_cannot_hide_an_object_from_its_approvers
- attack: a chart that behaves differently with the real values
  defense: both versions are compared right before Helm starts
  tests:
  - test_a_chart_that_renders_differently_with_real_values_is_not_applied
  - test_a_chart_that_renders_differently_with_real_values_is_detected
- attack: hiding objects in the `items` of a ConfigMap, or a key behind a YAML tag
  defense: manifests are read exactly as Helm and the API server do
  tests:
  - test_forged_helm_history_in_a_list_is_detected
  - test_keys_in_base64_are_refused
- attack: changing a Secret in a standard change that does not allow Secrets
  defense: a changed value counts as a change, also one that the chart only renders when it is applied
  tests:
  - test_another_script_in_a_secret_exceeds_a_pattern_without_secrets
  - test_a_chart_cannot_put_another_script_into_a_secret_when_it_is_applied
- attack: using a former spelling, or leaving out what earlier versions did not require
  defense: rules cover both spellings, and a pattern without `securityImpact` gets no first approval
  tests:
  - test_a_former_name_is_no_way_around_a_rule
  attempts:
  - such a record under its former name
- attack: a privileged workload in a standard change
  defense: access to nodes makes the risk High
  tests:
  - test_the_factors_of_the_risk_are_listed
  - test_new_access_to_nodes_is_reported
- attack: a chart schema that makes the operator fetch a URL or read a file
  defense: refused when the chart is downloaded
  tests:
  - test_a_schema_that_refers_to_a_url_is_refused
- attack: a release that names one chart and pins another, so that approvers and records show a false name or version
  defense: the chart's own name and version must be those in the Release
  tests:
  - test_a_digest_of_another_chart_is_refused
- attack: a number in a Secret that Helm rounds, which no plan would show
  defense: refused
  tests:
  - test_a_number_that_helm_rounds_is_refused_only_where_no_plan_shows_it
- attack: deleting volumes, or an object of another Helm release, through `spec.replace`
  defense: only objects of this Helm release that cannot be updated are deleted, never claims, and approvals are bound
    to the list
  tests:
  - test_an_object_of_another_helm_release_is_never_deleted
  - test_a_claim_is_never_replaced
  - test_approvals_are_bound_to_what_may_be_replaced
- attack: reading other people's Secrets through `valuesFrom`
  defense: only Secrets of the stack that the author of the Environment may read. Only their keys are shown
  tests:
  - test_the_operator_reads_secrets_only_by_name_and_only_in_bound_stacks
  - test_only_keys_of_a_secret_are_shown
  - test_secret_values_reach_only_the_chart
  attempts:
  - an environment that reads a Secret which its author may not
- attack: passing code or privileges off as an addition to a pod
  defense: additions never replace what the chart sets, grant privileges, or mount where programs are. In workloads,
    only admission and named field managers may add
  tests:
  - test_no_setting_accepts_what_changes_the_program_or_the_plan
  - test_a_variable_that_a_person_adds_to_a_workload_is_drift_even_if_admission_may_add_it
- attack: another mutating policy or webhook that changes what is applied
  defense: the self-test lists them. What runs is compared with what was rendered, after each deployment and every
    minute. `drift.ignore` can exempt variables and volumes, but never images, commands, or privileges
  tests:
  - test_foreign_mutating_policies_are_listed
  - test_a_swapped_image_fails_the_promotion_before_anything_is_verified
  - test_images_commands_and_privileges_are_never_ignored
- attack: changing other fields, such as replicas, a Service, or a Secret
  defense: in Production, this is reported as drift within five minutes, and closes the gate Drift
  tests:
  - test_drift_in_a_guarded_environment_is_an_unauthorized_change
  - test_drift_blocks_the_next_release_until_it_is_undone
- attack: deploying something else as a drift correction
  defense: only the recorded revision is used, and only for the drift that the person saw
  tests:
  - test_drift_is_reverted_after_it_was_recorded
  - test_a_person_can_request_to_revert_drift
  - test_a_freeze_delays_the_correction_and_status_says_so
- attack: leaving a failed Helm action behind, so that nothing is compared
  defense: revisions that no promotion made do not prevent the comparison
  tests:
  - test_an_unfinished_foreign_revision_does_not_hide_drift
- attack: changing more after a change has accepted the drift
  defense: the change names exactly the drift that was seen
  tests:
  - test_a_change_accepts_exactly_the_drift_that_it_names
  - test_later_drift_is_not_accepted
- attack: creating a change with the name of the next record of unauthorized changes, then canceling it, so that nobody
    reviews them
  defense: only changes that the operator created are used as records
  tests:
  - test_a_change_with_the_name_of_a_record_hides_no_finding
- attack: changing what runs in any other way
  defense: it is reported within a minute (two while deployments are queued, three if a watch stalls) as an unauthorized
    change, which needs a review
  tests:
  - test_a_manual_change_is_unauthorized_and_needs_a_review
  - test_a_change_repeated_after_its_review_opens_a_new_record
- attack: adopting another application's Helm release with `releaseName`
  defense: refused
  tests:
  - test_the_helm_release_of_another_application_is_never_adopted
- attack: installing a Helm release by hand under the same name
  defense: it is not overwritten
  tests:
  - test_a_manual_helm_release_is_not_overwritten
Argo CD and Flux:
- attack: pointing the tool at another revision or source
  defense: only Lockflight changes them
  attempts:
  - another revision in an Application
- attack: changing the artifact on its way, with patches, images, variables, plugins, or filters
  defense: a pinned object can only have fields that are known to be harmless
  attempts:
  - other images in an Application
- attack: another destination, project, or account
  defense: they follow from the target namespace
  attempts:
  - another project
- attack: a manual sync or rollback to something else
  defense: an operation can only apply the pinned revision, without force or replace
  attempts:
  - a sync to another revision
- attack: writing a status from which the tool continues
  defense: that of an Application can only describe admitted syncs. People cannot write that of Flux's objects
  attempts:
  - local manifests in the status
- attack: a second object with the same account or project
  defense: it applies nothing until Lockflight pins it
  attempts:
  - a second Application syncs in the project
- attack: forging or removing the pin, the label, or the consent
  defense: only Lockflight pins. Others can release an object once its account has lost its rights
  attempts:
  - a Kustomization that is pinned from birth
- attack: deleting the object, so that the tool prunes
  defense: refused while the account has its rights, and afterwards as long as it would prune
  attempts:
  - deleting a pinned Application
- attack: keeping a field from being corrected
  defense: a new ignore rule needs the right `bind`, and Lockflight still compares the field
  attempts:
  - ignoring differences
- attack: writing as the tool itself, as the account of another target, or with a token of the account
  defense: the guard accepts one account, and only when it is impersonated
  tests:
  - test_the_guard_accepts_no_other_account_whatever_its_rights
  - test_a_token_of_the_tools_account_opens_no_guarded_namespace
- attack: a release that contains the tool's objects, Helm's records, or rights for people
  defense: the account has the limits of the deployer, and cannot write records
  tests:
  - test_a_release_cannot_contain_objects_in_the_tools_namespace
  - test_the_tool_has_the_limits_of_the_deployer_and_cannot_write_helms_records
- attack: using an approval for one cluster in another, through a central Argo CD
  defense: each has its own pin user, project, and account
  attempts:
  - the pin user of one cluster pins for another
- attack: getting another revision into the object anyway, such as while a policy is missing
  defense: in UAT and Production, it is an unauthorized change within a minute
  tests:
  - test_a_revision_that_lockflight_did_not_pin_is_an_unauthorized_change
- attack: impersonating the account as a developer with `edit` in the tool's namespace
  defense: not prevented, but it closes the gate AccessLadder
  tests:
  - test_the_account_of_argo_cd_or_flux_closes_the_gate_only_if_developers_can_use_it
- attack: a compromised operator that deploys with the rights of the tool
  defense: it can only pin consenting objects, to the account of their target
  attempts:
  - the pin user of one target pins for another
Cluster add-ons:
- attack: naming the namespace of a stack or of Lockflight as a further one
  defense: the stack's chart, the operator, and the API server refuse it, the last with each request
  tests:
  - test_a_namespace_of_a_stack_or_of_lockflight_is_never_a_further_one
  attempts:
  - a further namespace that has become a stack's
- attack: using the service accounts of kube-system, or letting a node join
  defense: a further namespace gets no workloads and no token Secrets
  attempts:
  - a pod in a further namespace
- attack: changing the cluster's DNS, or the rights of another deployer
  defense: a deployer can change only hooks and what a release in its own namespace installed, and no name that begins
    with `lockflight`
  attempts:
  - deleting what others have in a further namespace
- attack: a chart that brings a role with wildcards, or binds `cluster-admin`
  defense: refused unless the environment names the role. The deployer itself never holds a wildcard
  tests:
  - test_a_role_that_can_grant_anything_has_to_be_allowed
- attack: widening such a role in an upgrade
  defense: approvers see it, and the risk is High
  tests:
  - test_approvers_see_both_and_the_risk_is_higher_when_they_change
The operator, taken over:
- attack: it approves changes, or edits people's lists
  defense: refused by name
  attempts:
  - the operator approves
- attack: somebody impersonates it
  defense: it has to prove the UID of its service account
  attempts:
  - acting as the operator by impersonation
- attack: it impersonates somebody else
  defense: it can only impersonate the virtual users, and no group
  tests:
  - test_the_operator_can_impersonate_only_virtual_users_by_name
  - test_the_operator_cannot_impersonate_other_users
  - test_the_operator_cannot_impersonate_groups
- attack: it grants rights, creates tokens, runs pods, or writes workloads as itself
  defense: it has none of these rights, and no wildcards
  tests:
  - test_the_operator_can_neither_grant_permissions_nor_approve
  - test_the_operator_can_read_but_not_change_permissions
  - test_the_operator_can_access_neither_tokens_nor_nodes
  - test_the_operator_cannot_write_workloads
  - test_no_role_grants_permissions_by_wildcard
- attack: it edits specs or existing audit records
  defense: it can only write status. Audit records cannot be edited
  tests:
  - test_the_operator_can_list_write_status_and_delete_finished_objects
  attempts:
  - the operator relabels an audit record
- attack: it deploys something unapproved, as a deployer
  defense: 'nothing in the API server: this is what the deployer may do. Protect the operator''s namespace and monitor
    the audit log'
- attack: somebody breaks out of its pod
  defense: restricted pod security, read-only file system
  tests:
  - test_all_pods_are_accepted
  - test_the_pod_meets_the_restricted_standard
- attack: secrets in logs, status, events, arguments, or environment variables
  defense: masked; values are passed to Helm in memory
  tests:
  - test_a_secret_is_removed_whatever_surrounds_it
  - test_values_from_secrets_are_removed_from_messages
  - test_no_secret_stands_in_arguments_or_environment
  - test_values_on_their_way_to_helm_stay_in_memory
- attack: an object that is nested too deeply to be read
  defense: it is ignored and named in the log
  tests:
  - test_objects_nested_too_deep_are_reported_and_others_processed
- attack: a small chart that produces millions of values or uses all memory
  defense: both are limited
  tests:
  - test_yaml_aliases_are_limited_per_chart
  - test_the_memory_of_a_template_is_limited
- attack: thousands of values below a very long key, or thousands of secrets in a long line
  defense: paths are shortened, and lines are read once
  tests:
  - test_fields_below_a_long_key_do_not_use_up_the_memory
  - test_many_secrets_in_a_long_line_do_not_occupy_the_operator
- attack: a chart with thousands of random or equal names, or with random texts of many megabytes, which are compared
    with the plan
  defense: refused
  tests:
  - test_thousands_of_random_names_do_not_occupy_the_operator
  - test_an_object_that_is_rendered_thousands_of_times_does_not_occupy_the_operator
  - test_a_long_text_with_a_random_part_does_not_use_up_the_memory
- attack: ending the Helm engine, which also runs the actions of others
  defense: those are repeated, each in a process of its own
  tests:
  - test_a_killed_helm_process_leaves_no_pending_revision
  - test_the_next_chart_renders_after_one_that_exhausted_memory
- attack: hundreds of promotions at the same time
  defense: stacks take turns, and can have a quota
  tests:
  - test_four_hundred_objects_of_one_group_do_not_delay_another
  - test_the_stack_holds_so_many_objects_at_most
- attack: a change that is scheduled until the year 2999, so that listing its freezes takes minutes
  defense: only a part of them is listed
  tests:
  - test_a_schedule_until_the_year_2999_does_not_occupy_the_operator
Other clusters:
- attack: deploying to a cluster that is meant for another stack
  defense: the author of the Environment needs the right `use` on the Cluster, and the namespace there has to be labeled
    for the stack
  attempts:
  - an environment that deploys to the cluster of another stack
- attack: reporting a release as verified in production from a compromised test cluster
  defense: a target cluster can write nothing on the hub. What the operator reads there only counts for environments
    that deploy there
  tests:
  - test_the_same_namespace_on_the_hub_is_another_target
- attack: weakening the guard in a target cluster
  defense: the self-test runs there, too, and before each Helm call
  tests:
  - test_the_guard_of_the_other_cluster_is_tested_before_helm
- attack: using the kubeconfig with which the hub deploys
  defense: it only reaches target namespaces, as their deployers. Whoever has it can deploy there without approval,
    so only the operator may read it
  tests:
  - test_a_stolen_kubeconfig_reaches_only_target_namespaces
- attack: using the token with which an agent connects to the hub
  defense: it gives access to the operator's metrics, and to no object. Whoever has it can answer in place of this
    cluster, and no other
  tests:
  - test_a_compromised_cluster_can_write_nothing_on_the_hub
  - test_the_agent_of_one_cluster_cannot_connect_as_another
- attack: keeping a stolen token of a connection alive by renewing it
  defense: 'nothing, until its ServiceAccount is deleted, which ends all successors. `renewTokens: false` gives tokens
    a fixed end'
  tests:
  - test_the_hub_renews_its_token
  - test_a_successor_is_bound_to_the_same_object
- attack: using the right to renew for another account's token, or to change a kubeconfig
  defense: RBAC and the guard allow only the own token, and only the data of the Secret with renewed tokens. An agent's
    account in its own cluster gets no token
  tests:
  - test_the_hub_renews_its_token
  - test_the_agent_keeps_its_renewed_token
- attack: changing a kubeconfig's server to receive the renewed token
  defense: it only counts with the server and token from which it descends
  tests:
  - test_a_stored_token_goes_only_to_its_own_server
- attack: posing as an API server with a certificate of the company's CA, as a proxy could
  defense: a kubeconfig's CA is the only one for its server, and the own cluster has no proxy. A kubeconfig without
    a CA gives this up, and the helm program, unlike the engine, would follow its server's redirects
  tests:
  - test_api_clients_with_an_older_eks_ca_behind_a_proxy
  - test_the_own_cluster_has_no_proxy_in_python_or_helm
- attack: connecting as an agent with the rights of a cluster administrator on the hub
  defense: only the service account of the cluster's agent may connect
  tests:
  - test_only_the_agent_of_a_cluster_may_connect
- attack: redirecting the hub's requests from a compromised cluster, to use the way to another one
  defense: the hub refuses redirects, and each cluster has its own address and token on the hub
  tests:
  - test_requests_of_the_operator_are_not_redirected
  - test_requests_of_helm_are_not_redirected
  - test_a_malicious_agent_cannot_redirect_the_hub_or_confuse_it
  - test_the_token_for_one_cluster_does_not_open_another
- attack: getting an agent's credentials for its own cluster from a compromised hub
  defense: the agent sends them only to its own API server
  tests:
  - test_the_hub_cannot_make_the_agent_send_its_credentials_elsewhere
- attack: answers from a compromised cluster that are so large that the operator runs out of memory
  defense: refused above 64 MiB, or above two million objects and lists
  tests:
  - test_a_large_answer_of_another_cluster_does_not_use_up_the_memory
- attack: using an agent's connection from another process of the operator's pod
  defense: it needs a token that only the operator knows
  tests:
  - test_nobody_else_on_the_machine_can_use_the_connection
- attack: a kubeconfig that makes the operator run a program, read a file, or skip the verification of TLS
  defense: refused
  tests:
  - test_other_content_is_refused_by_name
  - test_unused_entries_are_checked_as_well
- attack: putting another cluster behind the same address, or deploying from a copy of the hub
  defense: 'nothing is deployed: the cluster is known by its UID, and a Lease there belongs to one operator'
  tests:
  - test_nothing_is_deployed_to_a_cluster_that_another_operator_or_another_cluster_took
- attack: cutting the connection during a deployment, so that it fails or its approval is used again
  defense: the deployment is resumed under the same approval
  tests:
  - test_a_deployment_is_resumed_after_the_cluster_was_lost_while_helm_ran
Code reviews:
- attack: claiming a review, a branch, or a tag in CI
  defense: only the Git server's answer counts
  tests:
  - test_the_claim_of_the_pipeline_is_not_enough
  - test_a_tag_may_be_pushed_late_but_not_elsewhere
- attack: writing that answer oneself, or editing it later
  defense: only the connector can write `status.source`, and only by adding
  attempts:
  - a tester writes a reading
- attack: having a fork reviewed by a friend
  defense: the repository must be listed, and readings of another one are not joined
  tests:
  - test_how_a_release_names_its_source
  - test_the_readings_of_a_fork_are_not_joined
- attack: hiding a commit behind another release, application, or starting commit
  defense: every commit since what runs is judged
  tests:
  - test_another_application_of_the_repository_does_not_end_the_range
  - test_a_later_starting_commit_skips_nothing_while_a_release_runs
  - test_the_commits_of_a_deleted_release_are_read_again
- attack: forcing the branch back, or into the middle of a pull request
  defense: that is a gap, which no emergency skips once it is read
  tests:
  - test_a_force_push_is_a_gap_until_somebody_else_waives_it
  - test_a_branch_that_leaves_from_inside_a_pull_request_has_diverged
- attack: creating an earlier release again with a later commit, and rolling back to it
  defense: its commit is no longer a start
  tests:
  - test_a_rollback_to_a_release_that_was_created_again_skips_no_commits
- attack: stretching a waiver to other commits
  defense: it names them, and the commit after which they begin
  tests:
  - test_a_waiver_covers_no_earlier_commits_in_another_environment
  - test_a_waiver_covers_only_the_commits_that_the_gate_has_named
- attack: letting a commit ride along with `develop`, a bot's pull request, a merge, or an update of the branch
  defense: each commit is judged where it entered, and merges are repeated from their content
  tests:
  - test_exactly_the_unreviewed_commits_are_named
  - test_a_bot_that_cuts_a_branch_exempts_nobody_else
- attack: deciding before the server has named oneself as an author
  defense: decisions are counted again
  tests:
  - test_an_approval_by_somebody_who_turns_out_to_be_an_author_does_not_count
  - test_nor_does_a_sign_off_upstream
- attack: pushing a merge with further changes, which the server shows as merged
  defense: GitHub must have made it; elsewhere, its changes must be the reviewed ones
  tests:
  - test_a_merge_by_hand_is_not_what_was_reviewed
  - test_a_merge_by_hand_cannot_alter_a_reviewed_file
- attack: hiding a direct push among rebased commits, behind a fast-forward, or in a merge commit that a rebase drops
  defense: a pull request covers only the commits that are confirmed as its own
  tests:
  - test_a_merge_covers_its_own_commits_and_no_direct_push
  - test_a_fast_forward_does_not_hide_a_direct_push
  - test_a_rebase_does_not_bring_back_what_a_merge_commit_has_hidden
- attack: having a small difference approved, then changing the base branch, or merging it within a larger pull request
  defense: that voids approvals, and the larger one is judged
  tests:
  - test_a_new_base_branch_outdates_approvals
  - test_a_pull_request_that_came_along_does_not_lend_its_approval
- attack: pushing under another's name before the pull request is opened, then approving it
  defense: pushers come from the server's log, without a gap
  tests:
  - test_a_force_push_outdates_approvals_and_hides_no_pusher
  - test_a_missing_push_is_awaited_and_then_unknown
- attack: pointing the connector at one's own server
  defense: logins go only to `gitServers`, which are recorded, and approved with the baseline
  tests:
  - test_no_login_is_sent_to_a_host_that_the_chart_does_not_name
  - test_other_git_servers_are_recorded_and_need_approval
- attack: shipping an image that was not built from the reviewed commit
  defense: 'nothing in the API server: only gate Provenance'
Change systems:
- attack: writing an approved ticket into a change, or removing a canceled one
  defense: only the connector's account can write `status.tickets`, and nobody can impersonate it
  attempts:
  - a developer writes an approved ticket
- attack: using the approval in a ticket for another plan
  defense: a ticket is bound to one generation and plan. A relayed decision names that ticket and its digest, and
    is checked again when it is counted
  tests:
  - test_a_new_plan_needs_a_new_ticket_and_a_new_approval
  attempts:
  - an old ticket approves a new plan
- attack: making one's own approval look as if it came from the ticket
  defense: only the connector can set `ticket` in an entry
  attempts:
  - a person cites the ticket
- attack: approving one's own change in the ticket, or in another role
  defense: relayed decisions are counted like any other, and the connector relays only the roles that the chart names
  tests:
  - test_quorum_and_duties_apply_to_relayed_approvals
  attempts:
  - the connector approves for the creator
- attack: deploying on a reading from before the ticket was canceled
  defense: a reading counts for 60 s from the operator's own request for it
  tests:
  - test_an_answer_that_took_too_long_does_not_count
  attempts:
  - a reading that stays fresh
- attack: pointing the connector at another server, or mapping one's own group to a role
  defense: editing needs `govern` and, under governance, approvals. Readings count only with the approved version
  tests:
  - test_only_readings_with_the_approved_change_system_count
  attempts:
  - pointing the change system at one's own server
- attack: faking an outage, so that a rollback needs no ticket
  defense: 'only the connector reports one. Whoever can stop the connector causes a real one: the rollback still needs
    its approvals, and is listed as a deployment without a ticket'
  tests:
  - test_a_rollback_does_not_wait_for_a_change_system_that_is_down
  attempts:
  - faking an outage of the change system
- attack: ending a freeze through the connector
  defense: it can only delete what it has imported and nobody has edited
  attempts:
  - the connector lifts a freeze
- attack: a link in a ticket's record that leads elsewhere
  defense: only addresses below that of the ChangeSystem are shown
  tests:
  - test_only_links_into_the_change_system_are_shown
Metrics:
- attack: making the operator call another address, or use the server of another stack
  defense: an Environment only names a server that the platform team has given to its stack
  tests:
  - test_an_invalid_query_is_reported_on_the_environment_and_nothing_is_deployed
- attack: 'getting the operator''s token through `login: OpenShift`'
  defense: only a server with a certificate of the service CA receives it
  tests:
  - test_the_operators_token_goes_only_to_a_server_of_the_service_ca
- attack: writing a healthy result into `status.verification`, `.soak`, or `.watch`
  defense: people can only append to their own lists; the rest of the status is the operator's
  attempts:
  - a promotion set to Succeeded by hand
- attack: stopping the server, or the scraping of a bad release
  defense: what has no value is never healthy, and rolls nothing back
  tests:
  - test_without_a_value_production_is_neither_verified_nor_rolled_back
  - test_a_soak_without_data_does_not_pass_by_waiting
- attack: deleting the promotion that was unhealthy
  defense: the release and the change keep a failed watch period, and a soak has to be repeated
  tests:
  - test_a_failed_watch_period_outlives_its_promotion
  - test_a_soak_whose_promotion_was_deleted_says_how_to_continue
Notifications:
- attack: making the operator send requests into the cluster or to the cloud's metadata service
  defense: private addresses need a host that the platform team named, and link-local ones are always refused, also
    if a name leads there
  tests:
  - test_only_allowed_addresses_are_accepted
  - test_a_host_name_that_resolves_to_this_machine_is_refused
- attack: a title that mentions everybody in a channel, adds a link, or adds a recipient
  defense: text from people cannot become markup or headers
  tests:
  - test_text_from_people_cannot_mention_or_link_in_slack
  - test_text_in_teams_is_never_markdown
  - test_text_from_people_cannot_add_headers_to_a_mail
  - test_an_encoded_title_cannot_write_headers_or_the_text_of_a_mail
- attack: redirecting or silencing the requests for a role
  defense: changing a Notifier needs the right `govern`, and is in the audit trail. People may only send mails to
    themselves
  attempts:
  - silencing the board
- attack: naming one's own mail server for mails to oneself, so that the pages use it for the mails of others
  defense: only a Notifier without `person` decides which one they use
  tests:
  - test_nobody_chooses_the_mail_server_for_the_mails_of_others
- attack: reading one's mails about a stack after losing one's rights there
  defense: the person's right to read is checked before each message, with groups that the API server has stamped
  tests:
  - test_nothing_is_sent_until_the_right_is_back
  - test_a_notifier_has_the_groups_of_its_creator_or_none
What is remembered:
- attack: forging, editing, or deleting an audit record
  defense: only the operator creates them, and nobody can edit them
  attempts:
  - a forged audit record
- attack: deleting records before they are archived, or during a legal hold
  defense: only the operator can delete them, and checks the archive first. A legal hold prevents it
  tests:
  - test_a_record_that_differs_in_the_archive_is_not_deleted
  - test_records_are_removed_only_where_there_is_an_archive
  attempts:
  - the operator removes what is held
- attack: lifting a legal hold
  defense: needs the right `hold`, by name
  attempts:
  - lifting somebody's hold
- attack: forging an import from an archive
  defense: only the operator writes records, and it continues only from a complete chain with the expected end
  tests:
  - test_a_chain_does_not_continue_from_an_archive_with_another_head
  attempts:
  - a forged audit record
- attack: forging a decision by restoring it
  defense: the operator restores only what it signed itself, and what the audit trail proves
  tests:
  - test_bad_input_is_refused_before_anything_is_written
  - test_a_forged_decision_is_not_restored_and_is_named
- attack: reviving an approval with an old backup or snapshot
  defense: what later records concern is left out
  tests:
  - test_what_happened_later_is_not_undone
- attack: giving an object the identity of another, or ending an unfinished restore
  defense: only the operator writes `restored` and its answers, and the former only while its chart says `restoring`
  attempts:
  - a release claims to be restored
- attack: starting a second chain after losing the cluster
  defense: the operator does not start one if the archive has more records
  tests:
  - test_a_new_cluster_does_not_fork_an_archived_chain
  - test_a_cluster_restored_from_a_snapshot_continues_after_the_archive
- attack: cutting off or rewriting the end of a chain
  defense: a signed checkpoint outside the cluster shows it
  tests:
  - test_a_shortened_chain_is_detected
  - test_a_rewritten_chain_is_detected
  - test_a_checkpoint_is_signed_and_changes_are_detected
- attack: editing the archive
  defense: it is compared before records are deleted, and by `audit verify --archive`. Use object lock
  tests:
  - test_different_content_never_overwrites_a_file
  - test_a_record_that_differs_in_the_archive_is_not_deleted
- attack: switching `entry.reviews` off for one deployment
  defense: the chain of custody has a gap
  tests:
  - test_what_got_in_while_the_rule_was_off_is_a_gap
- attack: rewriting an evidence pack, with all its hashes
  defense: '`verify-pack` compares commits, tags, and authors with the auditor''s clone, and verifies signatures with
    the auditor''s keys. Invented reviews and approvals show only against the pack''s signature or a checkpoint'
  tests:
  - test_a_commit_that_the_records_leave_out_is_noticed_despite_replace_refs_and_grafts
  - test_an_author_whom_the_records_leave_out_is_noticed
  - test_an_altered_or_missing_document_is_noticed
  - test_a_record_that_names_another_commit_than_the_provenance_is_noticed
- attack: editing an entry of a people's list directly in etcd
  defense: each entry is recorded and compared
  tests:
  - test_an_entry_that_was_edited_past_the_api_server_is_named
The web pages:
- attack: taking over the pod of the web pages
  defense: 'its account only reads overviews, and cannot impersonate. Only the tokens of people who are logged in
    are at risk: they are kept in memory, and a login ends after 30 idle minutes or 8 hours'
  tests:
  - test_the_account_of_the_pages_only_reads_what_overviews_show
  - test_a_forgotten_browser_is_logged_out
- attack: sending a decision or an action, such as a rollback, from another website
  defense: a form counts only if the browser says that the form was on one of our pages
  tests:
  - test_a_decision_counts_only_from_a_button_on_one_of_our_pages
  - test_no_button_on_another_website_decides
  - test_no_route_takes_a_form_from_another_website
  - test_an_address_alone_sends_no_form
- attack: using the pages to promote, roll back, or freeze without the right to
  defense: 'they have no right of their own to write: each request carries the person''s credentials'
  tests:
  - test_a_reader_who_opens_a_form_gets_no_button
  - test_forms_and_files_are_read_with_the_rights_of_the_person
- attack: changing what a form does while it is open
  defense: it is sent only for the release, the running version, the environment, and the plan that it showed
  tests:
  - test_nothing_is_sent_if_what_was_shown_has_changed
  - test_nothing_is_promoted_if_the_plan_of_its_change_has_changed
- attack: a formula in a name, for the auditor's spreadsheet
  defense: such a cell is marked as text
  tests:
  - test_a_cell_is_never_a_formula
- attack: keeping the pages busy with downloads
  defense: they have one thread of their own, a short queue, and limits on their size
  tests:
  - test_pages_and_forms_answer_while_a_file_is_made
  - test_work_beyond_the_queue_is_refused_at_once
- attack: sending a decision or an action from injected code
  defense: 'only that no injected code runs: everything is escaped, and the Content-Security-Policy permits no scripts
    but our own files. Code that did run could submit a form as the person does'
  tests:
  - test_no_page_can_be_framed_or_load_anything_from_elsewhere
  - test_templates_never_switch_escaping_off
- attack: markup, scripts, or control characters in a title, comment, or value
  defense: everything is escaped, and no inline script runs
  tests:
  - test_markup_and_control_characters_in_what_others_wrote_are_only_text
  - test_templates_never_switch_escaping_off
- attack: showing a page in a frame, to steal a click
  defense: refused by the browser
  tests:
  - test_no_page_can_be_framed_or_load_anything_from_elsewhere
- attack: logging somebody in with another account, or with a session that the attacker knows
  defense: each login has a new name, and can only be completed in the browser that began it
  tests:
  - test_a_login_gets_a_new_name_each_time
  - test_nobody_can_log_in_another_user
  - test_after_the_login_people_stay_on_our_pages
- attack: guessing or changing a calendar link
  defense: it is signed, opens the calendar only, and ends after a year, when it is revoked, or with the rights of
    its owner. Whoever gets hold of one can read the calendar until then
  tests:
  - test_without_a_valid_link_there_is_no_calendar
  - test_a_link_ends_with_the_rights_of_the_person
  - test_a_link_can_be_revoked
- attack: stealing a token from the browser
  defense: the cookie holds a random name. Only the address that logs out at the provider contains the ID token, which
    is valid until it expires
  tests:
  - test_the_cookie_holds_a_random_name_and_no_token
  - test_no_token_is_ever_in_a_page_or_a_cookie
- attack: logging in with an ID token for another client or login, or with a false signature
  defense: the pages check it, and the API server does so again
  tests:
  - test_an_id_token_for_something_else_logs_nobody_in
  - test_an_id_token_needs_the_signature_of_a_key_that_the_provider_publishes
- attack: making the operator request a mail token from any host, or using another stack's token
  defense: the platform team has to name the host. A token is only reused with the same client secret
  tests:
  - test_a_token_is_only_requested_from_a_host_that_the_platform_team_named
  - test_mails_are_sent_with_one_token_for_each_client_secret
- attack: deciding with a login that has ended
  defense: it is renewed once, or the page says that nothing was sent
  tests:
  - test_a_token_is_renewed_once_and_early
  - test_a_login_that_cannot_be_renewed_ends_and_sends_nothing
- attack: opening the pages of `lockflight ui` from another account of the same machine, or by DNS rebinding
  defense: its address works for one browser, and only under its own host name
  tests:
  - test_the_login_address_works_in_one_browser_only
  - test_another_host_name_for_our_address_is_refused
- attack: looking at other teams' changes
  defense: overviews show only objects that the person may list, also from the operator's namespace. Pages about one
    object read it with the person's credentials
  tests:
  - test_overviews_show_nothing_from_where_a_person_may_not_read
  - test_pages_about_one_object_open_only_where_a_person_may_read
  - test_a_made_up_form_shows_no_change_of_another_stack
