apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: chg-1042, namespace: payments}
spec:
  type: Normal
  title: Payments 2.4.0
  reason: Refund limits, PAY-381
  expectedOutcome: Refunds above the limit ask for a second person
  requestedBy: jo@example
  implementer: payments-developers
  releaseRef: {name: payments-2.4.0}
  environments: [production]
  impact: {services: [payments], downtime: 0m, security: none, customers: No interruption is expected}
  rollbackPlan: {strategy: HelmRollback, steps: [The operator goes back to the last verified revision]}
