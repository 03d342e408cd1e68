# Integration and system-test get the release automatically.
apiVersion: lockflight.dev/v1alpha1
kind: Release
metadata: {name: payments-2.4.0, namespace: payments}
spec:
  application: payments
  version: 2.4.0
  source: {branch: main, tag: v2.4.0, authors: [jo]}
  components:
  - name: app
    chart: {oci: "oci://registry.example/payments/app", version: 1.0.0}
    values: {message: Payments}
  evidence:
  - {type: static-analysis, result: Passed}
  - {type: unit-tests, result: Passed}
  - {type: integration-tests, result: Passed}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: payments-2.4.0-uat, namespace: payments}
spec:
  releaseRef: {name: payments-2.4.0}
  environmentRef: {name: uat}
---
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: payments-2.4.0, namespace: payments}
spec:
  type: Normal
  title: Payments 2.4.0
  reason: First deployment, PAY-381
  requestedBy: jo
  releaseRef: {name: payments-2.4.0}
  environments: [production]
  risk: {assessment: Low. No customer uses it yet}
  impact: {security: none}
  rollbackPlan: {strategy: Uninstall}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: payments-2.4.0-production, namespace: payments}
spec:
  releaseRef: {name: payments-2.4.0}
  environmentRef: {name: production}
  changeRequestRef: {name: payments-2.4.0}
