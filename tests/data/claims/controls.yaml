# For each control in docs/compliance.md, the tests that fail if it does not work.
changes are requested and described:
- test_a_change_has_to_say_what_and_why
- test_a_missing_rollback_plan_is_waited_for
changes are authorized in advance:
- test_approvals_that_do_not_count_are_listed
- test_an_edit_voids_the_approval
what was authorized is what was deployed:
- test_a_changed_plan_is_not_approved
- test_an_untested_image_is_reported_with_its_component
- test_a_swapped_image_fails_the_promotion_before_anything_is_verified
changes are tested before production:
- test_a_release_that_has_not_passed_upstream_waits
- test_all_required_evidence_must_have_passed
- test_the_longest_uninterrupted_period_counts_as_soak_time
services are decommissioned under control:
- test_under_change_control_a_removal_needs_a_change_for_removal
- test_a_removal_is_recorded_before_helm_starts
dependent applications are tested together:
- test_a_release_waits_for_its_required_application
what runs is what was authorized:
- test_drift_blocks_the_next_release_until_it_is_undone
- test_a_manual_change_is_unauthorized_and_needs_a_review
developers cannot deploy their own changes to production:
- test_approvals_that_do_not_count_are_listed
- test_nobody_approves_his_own_change
access to production is restricted:
- test_more_access_than_upstream_closes_the_gate
- test_changes_made_with_break_glass_access_need_a_review
- test_a_subject_that_can_create_and_approve_is_a_finding
emergency changes are controlled:
- test_change_control_checks_an_emergency
- test_an_emergency_owes_skipped_gates_ratification_and_review
the record of a change can be handed over:
- test_the_change_record_has_decisions_deployments_and_review
- test_a_pdf_has_a_cover_a_guide_lines_for_signatures_and_an_appendix
the population is complete:
- test_the_bank_example_plays_a_quarter
- test_an_auditor_can_prove_that_the_list_of_changes_is_complete
- test_manually_installed_releases_are_found_and_sealed
- test_a_namespace_that_cannot_be_read_is_named_and_the_others_are_compared
(a) verification of security requirements:
- test_evidence_that_must_be_signed_is_required
(b) approvers are independent of those who request and implement changes:
- test_with_separation_by_function_releasers_cannot_approve
- test_approvals_that_do_not_count_are_listed
(c) roles and responsibilities for planning, testing, and quality assurance:
- test_a_release_that_has_not_passed_upstream_waits
- test_the_longest_uninterrupted_period_counts_as_soak_time
- test_a_normal_change_needs_its_schedule_and_a_window_if_one_lists_it
- test_authors_of_a_release_cannot_sign_off
(d) documentation and communication of purpose, scope, timeline, and expected outcome:
- test_the_change_record_has_decisions_deployments_and_review
(e) fallback procedures, including aborting and recovering:
- test_a_missing_rollback_plan_is_waited_for
- test_a_rollback_needs_no_new_change_while_its_change_is_in_review
- test_a_promotion_aborted_while_waiting_applies_nothing
(f) safeguards for emergency changes:
- test_change_control_checks_an_emergency
(g) documentation and assessment of emergency changes afterwards:
- test_ratification_refers_to_the_plan
- test_an_overdue_debt_closes_the_gate_for_other_changes
(h) assessment of the impact on existing security measures:
- test_a_change_to_production_states_its_impact_on_security
- test_a_change_has_to_say_what_and_why
6.5.1 reason, security impact, approval, testing, and rollback procedures:
- test_a_change_has_to_say_what_and_why
- test_a_change_to_production_states_its_impact_on_security
- test_approvals_that_do_not_count_are_listed
- test_all_required_evidence_must_have_passed
- test_a_missing_rollback_plan_is_waited_for
6.5.2 requirements are confirmed after significant changes:
- test_a_failed_verification_is_rolled_back
- test_authors_of_a_release_cannot_sign_off
6.5.3 pre-production is separated from production:
- test_an_environment_cannot_claim_a_lower_tier_than_its_namespace
6.5.4 roles are separated, so that only approved changes are deployed:
- test_approvals_that_do_not_count_are_listed
6.5.5 no live card numbers in pre-production:
- test_production_data_is_only_allowed_in_production_by_default
- test_no_rule_lets_production_data_below_production
6.5.6 test data and accounts are removed before production:
- test_an_untested_image_is_reported_with_its_component
- test_the_message_names_the_declaration_and_the_allowed_classes
6.2.3.1 review by somebody other than the author:
- test_the_claim_of_the_pipeline_is_not_enough
6.3.2 inventory of components:
- test_the_sbom_of_a_platform_counts_for_its_index
'Article 16: security testing':
- test_a_scan_goes_stale_while_the_promotion_waits
'Article 16: integrity of source code':
- test_what_got_in_while_the_rule_was_off_is_a_gap
