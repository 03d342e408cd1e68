# The cases behind docs/bad-input.md: what the API server refuses, and what the operator reports.
- input: a recurrence that never happens, such as February 30
  refused: text that is not a rule; COUNT together with UNTIL
  reported: FreezeWindow `Invalid` or ReleaseCalendar `CalendarInvalid`. The freeze stops everything it selects; no
    train leaves
  tests:
  - test_an_invalid_freeze_is_reported_and_blocks
  - test_a_rule_without_occurrences_is_refused_quickly
- input: a recurrence every second or minute
  refused: FREQ below HOURLY, in freezes and change windows
  reported: the same for meetings
  tests:
  - test_each_rule_accepts_valid_and_refuses_invalid_objects
  - test_an_invalid_calendar_is_reported_and_blocks
- input: a duration of zero or less, or of more than a year
  refused: zero and less
  reported: '`spec.recurrence.duration … up to 366d`'
  tests:
  - test_an_impossible_freeze_is_refused_and_one_with_an_unknown_zone_blocks
  - test_an_invalid_freeze_is_reported_and_blocks
- input: a recurring leap day
  refused: February 29 in a year that has none
  reported: it happens only in leap years, never on March 1
  tests:
  - test_a_freeze_on_a_leap_day_recurs_every_four_years
  - test_leap_days_and_single_dates_can_be_critical
- input: an unknown time zone
  refused: names that cannot be a time zone
  reported: '`spec.timeZone … is not an IANA time zone`. It is never read as UTC'
  tests:
  - test_an_impossible_freeze_is_refused_and_one_with_an_unknown_zone_blocks
  - test_an_unknown_time_zone_is_an_error
- input: windows that touch
  refused: a window that ends when it starts
  reported: two windows that touch are treated as one
  tests:
  - test_each_rule_accepts_valid_and_refuses_invalid_objects
  - test_adjacent_freezes_have_no_gap
  - test_adjacent_windows_are_combined
- input: a cut-off after its production time
  refused: if both are in days, or both in business days
  reported: '`CalendarInvalid`, if one is in days and the other in business days'
  tests:
  - test_an_invalid_calendar_is_reported_and_blocks
  - test_a_calendar_with_times_out_of_order_is_invalid
- input: two calendars that contradict each other
  reported: each applies to the environments that name it
  tests:
  - test_every_environment_follows_its_own_calendar
- input: a change for an environment that its release cannot reach
  reported: the change stays in `Assess` with `NoPlan`, says why, and is not shown to approvers
  tests:
  - test_a_change_for_an_unreachable_environment_asks_for_no_approval
- input: an incident in the future
  refused: an emergency without an incident
  reported: 'gate ChangeControl: `IncidentInFuture`'
  tests:
  - test_change_control_checks_an_emergency
  - test_an_incident_in_the_future_closes_the_gate_until_then
- input: an environment that is deleted or renamed while releases need it
  refused: deleting one that is in use
  reported: '`EnvironmentMissing` and `UpstreamMissing` say what to do'
  tests:
  - test_a_promotion_to_a_missing_environment_says_what_to_do
  - test_the_message_mentions_a_deleted_environment_of_the_same_name
- input: a rollback to a release whose chart was deleted from the registry
  reported: 'uses the cache or Helm''s history; otherwise gate Binding: `ChartNotFound`'
  tests:
  - test_a_rollback_works_without_the_chart_in_the_registry
  - test_a_rollback_beyond_helms_history_needs_the_chart
- input: an invalid version range, such as `^1.2` or `latest`
  refused: everything else than a range
  reported: the gate is closed
  tests:
  - test_an_invalid_range_is_refused
- input: two components with the same Helm release
  refused: a `releaseName` that occurs twice
  tests:
  - test_each_rule_accepts_valid_and_refuses_invalid_objects
- input: a Job that never ends
  refused: a `timeout` of zero
  reported: it is ended after `timeout`, and the check has failed
  tests:
  - test_a_job_is_stopped_at_its_timeout
- input: a result for a verification that is not open, for another plan, or in another role
  refused: all but a wrong role
  reported: it does not count, and the message says why
  tests:
  - test_a_result_that_does_not_count_leaves_the_verification_open
  - test_status_says_why_a_result_does_not_count
- input: a data label with an unknown class
  refused: an unknown class in a spec
  reported: 'gate DataPolicy: `DataLabelUnknown`'
  tests:
  - test_an_unknown_data_class_closes_the_gate
- input: production data below production
  refused: '`data.allowed` with Production'
  reported: 'gate DataPolicy: `DataLabelNotAllowed`'
  tests:
  - test_each_rule_accepts_valid_and_refuses_invalid_objects
  - test_forbidden_data_is_named_with_the_object_that_refers_to_it
- input: access for everybody, or for longer than a day
  refused: groups that start with `system:`, and more than 24 h
  tests:
  - test_each_rule_accepts_valid_and_refuses_invalid_objects
- input: a pointer that ignores everything, such as `/spec` or `/spec/*`
  refused: fewer than two segments, `*` at the end, an invalid `~`
  tests:
  - test_an_invalid_pointer_is_refused
- input: a trust root that is missing, cut off, or not a root; a missing `sigstore-verifier`
  refused: an identity without any root
  reported: the gate waits and names it; nothing reads as unsigned
  tests:
  - test_an_unusable_root_is_an_error_unless_another_vouches
  - test_a_missing_or_failing_verifier_is_an_error
- input: a Git server that is down, limits the rate, redirects, or returns a web page or part of a list; a wrong `apiUrl`
  reported: the gate waits and names the cause; nothing reads as reviewed
  tests:
  - test_a_fault_in_any_request_is_an_error_and_never_a_fact
  - test_a_list_with_a_gap_is_an_error
  - test_a_wrong_address_is_not_blamed_on_the_login
- input: a pattern in `entry.artifacts` with a tag, without a registry, or with `*` inside; a signer that is unknown
    or expired; more signatures than fit into a Release
  refused: the pattern
  reported: 'gate Provenance: `SignerNotTrusted` or `SignaturesUnreadable`, with the cause'
  tests:
  - test_the_limits_of_a_key_apply
  - test_facts_that_do_not_fit_close_the_gate
- input: a registry that fails, or has junk or too much next to an image
  reported: junk is skipped; the gate names the error or the limit
  tests:
  - test_an_error_never_reads_as_unsigned
  - test_junk_is_skipped
  - test_a_limit_that_is_reached_is_said
