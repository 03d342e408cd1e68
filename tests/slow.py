"""Which tests ``make test`` leaves out, and which of these every change has to pass all the same.

Only whole modules are listed, so that what a module prepares is prepared once. ``make times`` shows what each costs.
"""

from fnmatch import fnmatchcase
from functools import cache

SLOW = (
    # Each of these takes releases through a running operator.
    "tests/e2e/*",
    # Clusters or operators of their own.
    "tests/integration/admission/test_chart_upgrades.py",
    "tests/integration/admission/test_static.py",
    "tests/integration/devcluster/*",
    "tests/integration/runtime/*",
    "tests/simulation/test_real_server.py",
    "tests/workflow/plans/test_shown_is_applied.py",
    # Many runs of Helm or of the command.
    "tests/contract/test_helm.py",
    "tests/integration/adapters/*",
    "tests/integration/admission/test_gitops.py",
    "tests/integration/api/test_example_values.py",
    "tests/integration/cli/*",
    "tests/unit/adapters/test_hostile_charts.py",
    "tests/unit/adapters/test_like_helm.py",
    "tests/unit/adapters/test_post_renderer.py",
    "tests/unit/adapters/test_prometheus_logins.py",
    "tests/unit/charts/test_generated.py",
    "tests/unit/cli/test_adopt_charts.py",
    "tests/unit/cli/test_git_authors.py",
    "tests/unit/provision/*",
    # Drawing documents and pages.
    "tests/simulation/test_pages_of_histories.py",
    "tests/unit/cli/test_pdf.py",
    "tests/unit/web/test_audit.py",
    "tests/unit/web/test_browser*.py",
    "tests/unit/web/test_downloads.py",
    "tests/unit/web/test_forms.py",
    "tests/unit/web/test_go_no_go.py",
    "tests/unit/web/test_old_builds.py",
    "tests/workflow/releases/test_past_builds.py",
    "tests/unit/web/test_pipelines_in_browser.py",
    "tests/unit/web/test_same_refusals.py",
    # The same scenario, again and again with one thing changed.
    "tests/integration/admission/test_accepted.py",
    "tests/integration/admission/test_empty_fields.py",
    "tests/integration/admission/test_every_rule_is_needed.py",
    "tests/unit/adapters/test_git_servers_long.py",
    "tests/workflow/targets/test_git_deployments.py",
    "tests/integration/admission/test_webhook.py",
    "tests/unit/cli/test_process_everywhere.py",
    "tests/unit/policy/changes/test_change_life.py",
    "tests/workflow/audit/test_archiving_explored.py",
    "tests/workflow/runtime/test_crashes.py",
    # Long scenarios in memory.
    "tests/tables/pasts/*",
    "tests/tables/stops/*",
    "tests/contract/test_tickets.py",
    "tests/external/ticket_systems/*",
    "tests/workflow/plans/test_accepted_values.py",
    "tests/simulation/test_found.py",
    "tests/simulation/test_further_seeds.py",
    "tests/simulation/test_long_twins.py",
    "tests/workflow/test_after_restore.py",
    "tests/workflow/audit/test_auditcheck.py",
    "tests/workflow/targets/test_between_clusters.py",
    "tests/workflow/runtime/test_bursts.py",
    "tests/workflow/promotions/test_canaries.py",
    "tests/workflow/targets/test_central_argocd.py",
    "tests/workflow/approvals/test_covered_releases.py",
    "tests/workflow/supply_chain/test_custody_edges.py",
    "tests/workflow/supply_chain/test_custody_pack.py",
    "tests/workflow/releases/test_dependents.py",
    "tests/workflow/targets/test_deployers.py",
    "tests/workflow/changes/test_history.py",
    "tests/workflow/runtime/test_many_stacks.py",
    "tests/workflow/promotions/test_metrics.py",
    "tests/workflow/targets/test_metrics_with_deployers.py",
    "tests/workflow/history/test_migrations.py",
    "tests/workflow/steps/test_no_dead_ends.py",
    "tests/workflow/steps/test_nothing_is_hidden.py",
    "tests/workflow/test_old_samples.py",
    "tests/workflow/approvals/test_pauses.py",
    "tests/workflow/test_process.py",
    "tests/workflow/test_quarter.py",
    "tests/workflow/audit/test_record_comparison.py",
    "tests/workflow/test_regulated_bank.py",
    "tests/workflow/rules/test_repairs_while_rules_wait.py",
    "tests/workflow/runtime/test_restarts.py",
    "tests/workflow/supply_chain/test_reviews_everywhere.py",
    "tests/workflow/promotions/test_rollbacks_in_order.py",
    "tests/workflow/releases/test_together.py",
    "tests/workflow/calendar/test_train_steps.py",
    "tests/workflow/calendar/test_unplaced_stops.py",
    "tests/workflow/promotions/test_waves.py",
    "tests/workflow/test_whole_way.py",
    # Long stories about what people are told, or about how a release gets through.
    "tests/tables/accounts/test_first_screen.py",
    "tests/tables/accounts/test_histories.py",
    "tests/tables/accounts/test_past.py",
    "tests/tables/transcripts/test_fixes.py",
    "tests/tables/transcripts/test_trains.py",
    "tests/simulation/test_obedient_user.py",
    "tests/unit/web/test_pipelines.py",
    "tests/unit/web/test_same_steps.py",
    "tests/unit/web/test_train_next_steps.py",
    "tests/workflow/notifications/test_alarms.py",
    "tests/workflow/test_common_tasks.py",
    "tests/workflow/changes/test_consequences.py",
    "tests/workflow/changes/test_emergency_obstacles.py",
    "tests/workflow/gates/test_forecast.py",
    "tests/workflow/steps/test_printed_commands.py",
    "tests/workflow/calendar/test_train.py",
    "tests/workflow/steps/test_train_advice.py",
    "tests/workflow/approvals/test_voided_approvals.py",
    # Weeks in the life of a company under the generated process.
    "tests/workflow/histories/test_advice.py",
    "tests/workflow/histories/test_advice_on_leaving.py",
    "tests/workflow/histories/test_after_emergencies.py",
    "tests/workflow/histories/test_breaches.py",
    "tests/workflow/histories/test_candidates.py",
    "tests/workflow/histories/test_debts.py",
    "tests/workflow/histories/test_emergencies_get_through.py",
    "tests/workflow/histories/test_failed_attempts.py",
    "tests/workflow/histories/test_fix_commands.py",
    "tests/workflow/histories/test_fixes.py",
    "tests/workflow/histories/test_following.py",
    "tests/workflow/histories/test_going_on_with_a_fix.py",
    "tests/workflow/histories/test_loose_ends.py",
    "tests/workflow/histories/test_meetings_and_trains.py",
    "tests/workflow/histories/test_next_steps_after_setbacks.py",
    "tests/workflow/histories/test_ordinary_days.py",
    "tests/workflow/histories/test_paperwork.py",
    "tests/workflow/histories/test_postponed_trains.py",
    "tests/workflow/histories/test_precedence.py",
    "tests/workflow/histories/test_precedence_among_services.py",
    "tests/workflow/histories/test_pruned_reports.py",
    "tests/workflow/histories/test_reach_of_holds.py",
    "tests/workflow/histories/test_records_of_the_past.py",
    "tests/workflow/histories/test_rejected_sign_offs.py",
    "tests/workflow/histories/test_rollback_lead_time.py",
    "tests/workflow/histories/test_route_limits.py",
    "tests/workflow/histories/test_routes.py",
    "tests/workflow/histories/test_routes_without_trains.py",
    "tests/workflow/histories/test_rule_edits.py",
    "tests/workflow/histories/test_sizes.py",
    "tests/workflow/histories/test_second_attempts.py",
    "tests/workflow/histories/test_second_thoughts.py",
    "tests/workflow/histories/test_sharing_test_environments.py",
    "tests/workflow/histories/test_starting_point.py",
    "tests/workflow/histories/test_steps_with_kubectl.py",
    "tests/workflow/histories/test_stopped_services.py",
    "tests/workflow/histories/test_stopped_trains.py",
    "tests/workflow/histories/test_stops_that_miss.py",
    "tests/workflow/histories/test_stops_under_way.py",
    "tests/workflow/histories/test_taken_back.py",
    "tests/workflow/histories/test_trains.py",
    "tests/workflow/histories/test_undoing.py",
    "tests/workflow/histories/test_what_was_decided.py",
    "tests/workflow/histories/test_year.py",
    "tests/workflow/histories/test_year_twins.py",
)
"""Patterns for the paths of modules."""

BROAD = (
    # The whole engine in memory.
    "tests/tables/accounts/*",
    "tests/on_demand/replay/*",
    "tests/simulation/*",
    "tests/compatibility/stored/*",
    "tests/tables/transcripts/*",
    "tests/workflow/*",
    # The CRDs, the charts, and the web pages.
    "tests/integration/admission/test_pod_security.py",
    "tests/integration/admission/test_rights.py",
    "tests/integration/admission/test_roles.py",
    "tests/integration/api/*",
    "tests/unit/charts/*",
    "tests/unit/web/*",
    # The commands, what they print, and the adapters. None of them decides whether a gate opens.
    "tests/compatibility/surface/*",
    "tests/unit/adapters/*",
    "tests/unit/cli/*",
    "tests/unit/insight/*",
    "tests/unit/operations/*",
    # Many cases of what shorter tests of ``make test`` also run.
    "tests/integration/admission/test_further_namespaces.py",
    "tests/integration/admission/test_profiles.py",
    "tests/integration/admission/test_selftest.py",
    "tests/unit/policy/supply_chain/test_source.py",
    # They read the manual, or all of the source.
    "tests/unit/api/test_reasons.py",
    "tests/unit/docs/*",
    "tests/unit/test_one_answer.py",
    # It needs a program that ``make test`` does not compile.
    "tests/unit/admission/test_old_servers.py",
    # Our own tools, and that the fakes behave like what they stand for.
    "tests/contract/*",
    "tests/unit/api/test_crdgen.py",
    "tests/unit/demo/*",
    "tests/unit/devcluster/*",
    "tests/unit/test_locks.py",
    "tests/unit/test_mutation.py",
    "tests/unit/test_pytest_options.py",
    # `make test-dates` runs `make test` under one of these tools, which cannot run under itself.
    "tests/unit/suites/*",
)
"""Patterns for ``make test-core``, apart from what is ``SLOW``. New scenarios thus stay out of ``make test``."""

EXCEPT = (
    "tests/e2e/test_main_job.py",
    # Short scenarios of the gates.
    "tests/workflow/targets/test_access_ladder.py",
    "tests/workflow/changes/test_authorized.py",
    "tests/workflow/promotions/test_automatic.py",
    "tests/workflow/calendar/test_calendars.py",
    "tests/workflow/gates/test_data_policy.py",
    "tests/workflow/approvals/test_decisions.py",
    "tests/workflow/targets/test_drift.py",
    "tests/workflow/approvals/test_duties.py",
    "tests/workflow/changes/test_emergency.py",
    "tests/workflow/approvals/test_failed_evidence_after_approval.py",
    "tests/workflow/calendar/test_freezes.py",
    "tests/workflow/runtime/test_fresh_reads.py",
    "tests/workflow/history/test_going_back.py",
    "tests/workflow/rules/test_governance.py",
    "tests/workflow/test_health.py",
    "tests/workflow/releases/test_hotfix.py",
    "tests/workflow/plans/test_images.py",
    "tests/workflow/test_provenance.py",
    "tests/workflow/approvals/test_ratifications.py",
    "tests/workflow/releases/test_requires.py",
    "tests/workflow/supply_chain/test_reviews.py",
    "tests/workflow/approvals/test_revoked_permissions.py",
    "tests/workflow/promotions/test_rollbacks.py",
    "tests/workflow/audit/test_sealing.py",
    "tests/workflow/targets/test_selftest.py",
    "tests/workflow/supply_chain/test_sources.py",
    "tests/workflow/test_standard.py",
    "tests/workflow/runtime/test_start_on_facts.py",
    "tests/workflow/releases/test_starting_together.py",
    "tests/workflow/plans/test_unplanned_objects.py",
    "tests/workflow/changes/test_urgent_change_with_ticket.py",
    "tests/workflow/approvals/test_withdrawal.py",
)
"""Modules that stay in ``make test`` although a pattern matches."""

CORE = (
    "tests/e2e/test_emergency.py",
    "tests/e2e/test_persons.py",
    "tests/e2e/test_restart.py",
    # A watch that misses a change would hide drift.
    "tests/integration/adapters/test_version_watches.py",
    # Keeps the fakes of the simulation honest.
    "tests/simulation/test_real_server.py",
    # The connector, which turns a ticket into an approval.
    "tests/contract/test_tickets.py",
    "tests/external/ticket_systems/test_bad_input.py",
    "tests/external/ticket_systems/test_check.py",
    "tests/external/ticket_systems/test_edits.py",
    "tests/external/ticket_systems/test_life.py",
    # The generated process works in ordinary use.
    "tests/workflow/histories/test_breaches.py",
    # A "no" stops the release.
    "tests/tables/stops/test_sample.py",
    # Only these run some lines of gates, approvals, or the audit trail.
    "tests/unit/policy/changes/test_change_life.py",
    "tests/workflow/runtime/test_bursts.py",
    "tests/workflow/promotions/test_canaries.py",
    "tests/workflow/promotions/test_metrics.py",
    "tests/workflow/test_quarter.py",
    "tests/workflow/releases/test_together.py",
    "tests/workflow/calendar/test_train_steps.py",
    "tests/workflow/promotions/test_waves.py",
)
"""The ``SLOW`` modules that every change has to pass in ``make test-core``. ``make test-slow`` has the others."""

PARTS = ("quick", "core", "slow")
"""What ``make test``, ``make test-core``, and ``make test-slow`` run."""


@cache
def is_slow(module: str) -> bool:
    """Whether ``make test`` leaves out a module, given by its path in the checkout."""
    return module not in EXCEPT and _matches(module, (*SLOW, *BROAD))


def part_of(module: str) -> str:
    """The one of ``PARTS`` that a module belongs to."""
    if not is_slow(module):
        return "quick"
    return "slow" if _matches(module, SLOW) and module not in CORE else "core"


def _matches(module: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(module, pattern) for pattern in patterns)
