# Integration and system-test get the release automatically.
apiVersion: lockflight.dev/v1alpha1
kind: Release
metadata: {name: ledger-1.0.0, namespace: payments}
spec:
  application: ledger
  version: 1.0.0
  source: {branch: main, tag: v1.0.0, authors: [jo]}
  components:
  - name: app
    chart: {oci: "oci://registry.example/payments/app", version: 1.0.0}
    values: {message: Ledger}
  evidence:
  - {type: static-analysis, result: Passed}
  - {type: unit-tests, result: Passed}
  - {type: integration-tests, result: Passed}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: ledger-1.0.0-uat, namespace: payments}
spec:
  releaseRef: {name: ledger-1.0.0}
  environmentRef: {name: uat}
---
apiVersion: lockflight.dev/v1alpha1
kind: ChangeRequest
metadata: {name: ledger-1.0.0, namespace: payments}
spec:
  type: Normal
  title: Ledger 1.0.0
  reason: First deployment, PAY-382
  requestedBy: jo
  releaseRef: {name: ledger-1.0.0}
  environments: [production]
  risk: {assessment: Low. No customer uses it yet}
  impact: {security: none}
  rollbackPlan: {strategy: Uninstall}
---
apiVersion: lockflight.dev/v1alpha1
kind: Promotion
metadata: {name: ledger-1.0.0-production, namespace: payments}
spec:
  releaseRef: {name: ledger-1.0.0}
  environmentRef: {name: production}
  changeRequestRef: {name: ledger-1.0.0}
