# Alerts for Prometheus. The chart wraps them in a PrometheusRule; without the Prometheus operator, load this file as a rule
# file. `runbook:` is replaced by the address of the page in docs/runbooks. There is no alert for changes that wait for people.
groups:
- name: lockflight
  rules:
  # Urgent: nothing can be deployed, or production differs from what was approved.
  - alert: LockflightDown
    expr: absent(lockflight_leader)
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: The Lockflight operator is not running, or Prometheus cannot reach it.
      runbook_url: runbook:LockflightDown
  - alert: LockflightNoLeader
    expr: max(lockflight_leader) == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No operator is the leader, so nothing is promoted.
      runbook_url: runbook:LockflightNoLeader
  - alert: LockflightPoliciesNotEnforced
    expr: max by (half) (lockflight_self_test_failures) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: The admission policies failed the self-test ({{ $labels.half }}), so nothing is promoted.
      runbook_url: runbook:LockflightPoliciesNotEnforced
  - alert: LockflightChangedOutside
    expr: max by (stack, environment) (lockflight_changed_outside) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: What runs in {{ $labels.environment }} of {{ $labels.stack }} is not what was deployed.
      runbook_url: runbook:LockflightChangedOutside
  # These can wait until the morning.
  - alert: LockflightWatchOutdated
    expr: max by (kind) (lockflight_watch_staleness_seconds) > 600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The operator has not received the current state of {{ $labels.kind }} objects for ten minutes.
      runbook_url: runbook:LockflightWatchOutdated
  - alert: LockflightReconcileErrors
    # increase() would ignore the first error of a kind, which creates the series.
    expr: |-
      sum by (kind) (lockflight_reconcile_errors_total)
      - (sum by (kind) (lockflight_reconcile_errors_total offset 15m) or sum by (kind) (lockflight_reconcile_errors_total) * 0)
      > 0
    labels: {severity: warning}
    annotations:
      summary: Unexpected errors while processing {{ $labels.kind }} objects.
      runbook_url: runbook:LockflightReconcileErrors
  - alert: LockflightQueueLong
    expr: max(lockflight_queue_depth) > 100
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: More than 100 objects have been waiting to be processed for 15 minutes.
      runbook_url: runbook:LockflightQueueLong
  - alert: LockflightAuditNotArchived
    expr: |-
      max by (stack) (lockflight_audit_archive_failing) > 0
      or max by (stack) (lockflight_retention_failing) > 0
      or max by (stack) (lockflight_change_archive_failing) > 0
      or max(lockflight_audit_checkpoint_failing) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The archive has a gap, or audit records, changes, old releases, or checkpoints do not leave the cluster.
      runbook_url: runbook:LockflightAuditNotArchived
  - alert: LockflightNotBackedUp
    expr: max(lockflight_backup_age_seconds) == Inf
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Nothing is backed up, so releases and approvals would be lost with the cluster.
      runbook_url: runbook:LockflightNotBackedUp
  - alert: LockflightBackupOverdue
    expr: (max(lockflight_backup_age_seconds) < Inf) > max(lockflight_backup_max_age_seconds)
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: The last backup is {{ $value | humanizeDuration }} old.
      runbook_url: runbook:LockflightBackupOverdue
  # The operator forecasts these itself. With 45 days, 30 are left even if a new rate took two weeks to show.
  - alert: LockflightLimitAhead
    expr: min by (limit) (lockflight_limit_remaining_seconds) < 45 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: At the present rate, the limit {{ $labels.limit }} is reached in {{ $value | humanizeDuration }}.
      runbook_url: runbook:LockflightLimitAhead
  - alert: LockflightRuleExpires
    expr: min by (stack, kind, rule) (lockflight_rule_remaining_seconds) < 45 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The {{ $labels.kind }} {{ $labels.rule }} in {{ $labels.stack }} runs out in {{ $value | humanizeDuration }}.
      runbook_url: runbook:LockflightRuleExpires
  - alert: LockflightAuditFindings
    expr: max by (stack) (lockflight_audit_findings) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The audit trail of {{ $labels.stack }} differs from what Helm recorded, or could not be compared with it.
      runbook_url: runbook:LockflightAuditFindings
  - alert: LockflightClusterCredentialsExpire
    # Tokens are renewed after a third of their lifetime at the latest.
    expr: |-
      min by (cluster) (lockflight_cluster_credentials_remaining_seconds) < 7 * 86400
      unless min by (cluster) (lockflight_cluster_credentials_remaining_seconds)
      >= min by (cluster) (lockflight_cluster_credentials_lifetime_seconds) / 2
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: The credentials for cluster {{ $labels.cluster }} expire soon, and have not been renewed.
      runbook_url: runbook:LockflightClusterCredentialsExpire
  - alert: LockflightChangeSystemUnreachable
    expr: min by (system) (lockflight_change_system_connected) == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The tickets in change system {{ $labels.system }} cannot be read, so changes that need one do not start.
      runbook_url: runbook:LockflightChangeSystemUnreachable
  - alert: LockflightDebtOverdue
    expr: max by (stack) (lockflight_debts_overdue) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: An emergency change of {{ $labels.stack }} was not ratified, reviewed, or made up for in time.
      runbook_url: runbook:LockflightDebtOverdue
  - alert: LockflightNotificationsFailing
    expr: max by (stack, notifier) (lockflight_notification_lag_seconds) > 900
    labels: {severity: warning}
    annotations:
      summary: Notifier {{ $labels.notifier }} in {{ $labels.stack }} has not delivered anything for 15 minutes.
      runbook_url: runbook:LockflightNotificationsFailing
