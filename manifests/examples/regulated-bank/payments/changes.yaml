# Normal: the train's release. It asks to go past the month-end freeze, whose override it needs then, too.
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: chg-1042, namespace: payments}
spec:
  type: Normal
  title: Payments 2.4.0
  reason: Refund limits per customer (PAY-381).
  expectedOutcome: Refunds above the limit are refused.
  requestedBy: jo@bank.example
  implementer: sre-payments
  releaseRef: {name: payments-2.4.0}
  environments: [production]
  impact: {services: [payments], downtime: 0m, security: none, customers: none while it is rolled out}
  risk: {impact: High, likelihood: Low, assessment: Tried with last month's refunds in UAT.}
  rollbackPlan: {strategy: RollForward, steps: ["Forward fix: the migration cannot be taken back."]}
  schedule: {start: "2026-11-30T10:00:00+01:00", end: "2026-11-30T16:00:00+01:00"}
  freezeOverride: {windows: [month-end], justification: The regulator's date is 1 December.}
  externalRefs: [{system: servicenow, id: CHG0031, url: "https://itsm.example/CHG0031"}]
---
# Standard: follows the catalog, so nobody is asked again.
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: chg-1050, namespace: payments}
spec:
  type: Standard
  title: Payments 2.4.1
  reason: Monthly base image.
  releaseRef: {name: payments-2.4.1}
  environments: [production]
  standardChangeRef: {name: patch-upgrade}
  rollbackPlan: {strategy: HelmRollback}
---
# Emergency: one of the emergency CAB lets it through; what it skips is owed.
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: inc-77, namespace: payments}
spec:
  type: Emergency
  title: Refunds are paid twice
  reason: INC-77
  incident: {id: INC-77, severity: Sev1, openedAt: "2026-12-01T03:12:00+01:00"}
  # Taken away after two hours, whatever becomes of the incident.
  access:
  - {environment: production, level: Edit, duration: 2h, subjects: [{kind: User, name: ann@bank.example}]}
  releaseRef: {name: payments-2.4.1}
  environments: [production]
  impact: {security: Access for one person for two hours., customers: refunds stop for an hour}
  rollbackPlan: {strategy: HelmRollback}
---
# A hotfix counts as one while an approved change says so.
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: chg-1051, namespace: payments}
spec:
  type: Normal
  title: Payments 2.4.2
  reason: Refunds are booked twice.
  hotfix: {defect: PAY-512}
  releaseRef: {name: payments-2.4.2}
  environments: [production]
  impact: {security: none, customers: none, downtime: 0m}
  risk: {assessment: One line; the regression pack covers it.}
  rollbackPlan: {strategy: HelmRollback}
  schedule: {start: "2026-12-02T10:00:00+01:00", end: "2026-12-04T18:00:00+01:00"}
---
# An activity that is no release goes through the same board.
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: chg-1060, namespace: payments}
spec:
  type: Normal
  title: Fail over the ledger database
  reason: Yearly exercise (DORA Art. 25).
  activity:
    kind: DRExercise
    description: Fail the ledger database over to the second site, run on it for an hour, and fail back.
    duration: 2h
    applications: [payments]
  environments: [production]
  risk: {impact: High, likelihood: Low, assessment: Done last year in 40 minutes.}
  impact: {security: none, customers: read only for 10 minutes, downtime: 10m}
  rollbackPlan: {strategy: Manual, steps: ["Fail back to the first site."]}
  schedule: {start: "2026-12-05T20:00:00+01:00", end: "2026-12-05T23:00:00+01:00"}
