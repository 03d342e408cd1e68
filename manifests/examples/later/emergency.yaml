apiVersion: lockflight.dev/v1alpha1
kind: Release
metadata: {name: payments-2.4.1, namespace: payments}
spec:
  application: payments
  version: 2.4.1
  type: Hotfix
  basedOn: {name: payments-2.4.0}
  source: {branch: hotfix/2.4.1, tag: v2.4.1, authors: [jo]}
  components:
  - name: app
    chart: {oci: "oci://registry.example/payments/app", version: 1.0.0}
    values: {message: Refunds are paused}
  evidence:
  - {type: static-analysis, result: Passed}
  - {type: unit-tests, result: Passed}
  - {type: integration-tests, result: Passed}
---
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: inc-77, namespace: payments}
spec:
  type: Emergency
  title: Refunds are paid twice
  reason: INC-77
  requestedBy: jo
  releaseRef: {name: payments-2.4.1}
  environments: [production]
  incident: {id: INC-77, severity: Sev1, openedAt: "2026-12-30T03:12:00+01:00"}
  impact: {security: none}
  rollbackPlan: {strategy: HelmRollback}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: payments-2.4.1-integration, namespace: payments}
spec:
  releaseRef: {name: payments-2.4.1}
  environmentRef: {name: integration}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: payments-2.4.1-system-test, namespace: payments}
spec:
  releaseRef: {name: payments-2.4.1}
  environmentRef: {name: system-test}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: payments-2.4.1-uat, namespace: payments}
spec:
  releaseRef: {name: payments-2.4.1}
  environmentRef: {name: uat}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: payments-2.4.1-production, namespace: payments}
spec:
  releaseRef: {name: payments-2.4.1}
  environmentRef: {name: production}
  changeRequestRef: {name: inc-77}
