stack: payments
applications: [payments, ledger]
gitops: {serviceAccount: gitops}
environments:
# A developer's own: no gates, and having passed it counts for nothing.
- {name: local, tier: Local}
# The shared entry of the chain: every build that is merged and green.
- name: integration
  tier: Integration
  spec:
    entry: {branches: [main, develop], fixBranches: [hotfix/*], evidence: [static-analysis, unit-tests]}
    exit: {verification: [{name: smoke, helmTest: {timeout: 5m}}]}
    applications: &test-secrets
      payments:
        valuesFrom: [{kind: Secret, name: payments-test, key: password, targetPath: database.password}]
      ledger:
        valuesFrom: [{kind: Secret, name: ledger-test, key: password, targetPath: database.password}]
# Full regression; only tagged builds.
- name: system-test
  tier: SystemTest
  spec:
    entry: {taggedOnly: true, evidence: [static-analysis, unit-tests, integration-tests]}
    exit:
      verification: [{name: smoke, helmTest: {timeout: 5m}}]
      signOffs: [{role: qa, count: 1}]
    applications: *test-secrets
# Business users and client testers.
- name: uat
  tier: UAT
  spec:
    exit:
      verification: [{name: smoke, helmTest: {timeout: 5m}}]
      signOffs: [{role: business, count: 1}]
    applications: *test-secrets
# Two members of the change advisory board, one day in UAT, a way back.
- name: production
  tier: Production
  spec:
    soak: 24h
    changeControl:
      normal: {approvals: [{role: cab, count: 2}], validFor: 168h}
      emergency: {approvals: [{role: cab}], bypass: [Soak, SignOffs, Order], orderDownTo: SystemTest}
      attempts: 2
    exit:
      verification: [{name: smoke, helmTest: {timeout: 5m}}]
      signOffs: [{role: business, count: 1}]
    applications:
      payments:
        values: {replicas: 3}
        valuesFrom:
        - {kind: Secret, name: payments-production, key: password, targetPath: database.password}
      ledger:
        valuesFrom:
        - {kind: ConfigMap, name: ledger-production}
        - {kind: Secret, name: ledger-production, key: password, targetPath: database.password}
people:
  releasers:
  - {kind: Group, name: payments-developers}
  - {kind: ServiceAccount, name: ci, namespace: payments}
  approvers:
    cab: [{kind: Group, name: change-advisory-board}]
  signers:
    qa: [{kind: Group, name: payments-testers}]
    business: [{kind: Group, name: payments-business}]
  governors:
  - {kind: Group, name: platform-team}
  viewers:
  - {kind: Group, name: auditors}
