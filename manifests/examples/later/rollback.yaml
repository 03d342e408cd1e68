# Both objects name the release to return to. Only the Promotion says that it is a rollback.
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: back-to-2.4.0, namespace: payments}
spec:
  type: Normal
  title: Back to payments 2.4.0
  reason: The bank has repaired refunds, PAY-402
  requestedBy: jo
  releaseRef: {name: payments-2.4.0}
  environments: [production]
  risk: {assessment: Low. This release has run before}
  impact: {security: none}
  rollbackPlan: {strategy: HelmRollback}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: back-to-2.4.0, namespace: payments}
spec:
  action: Rollback
  reason: The bank has repaired refunds, PAY-402
  currentValues: true # An earlier password must not return.
  releaseRef: {name: payments-2.4.0}
  environmentRef: {name: production}
  changeRequestRef: {name: back-to-2.4.0}
