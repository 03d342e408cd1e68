# The floor of the tier for every stack. Its rules count only once two of the CAB approved them.
apiVersion: lockflight.dev/v1alpha1
kind: Environment
metadata: {name: production, namespace: lockflight-system}
spec:
  tier: Production
  governance: {approvals: [{role: cab, count: 2}]}
  soak: 24h
  entry:
    branches: [main]
    taggedOnly: true
    requireWindow: true
    evidence: [static-analysis, unit-tests, integration-tests, security-scan]
    images: {require: Digest}
  calendarRef: {name: four-weekly}
  changeControl:
    standard: {catalog: [{role: cab, count: 2}], suspendAfterFailures: 1}
    normal: {approvals: [{role: cab, count: 2}], highRisk: [{role: cab, count: 3}], validFor: 168h}
    emergency:
      approvals: [{role: ecab, count: 1}]
      severities: [Sev1]
      # UAT is closed between trains. What passed System test may go to production; the CAB accepts in its review that
      # nobody tested it in UAT.
      bypass: [Soak, Cadence, ChangeWindow, SignOffs, Evidence, Order]
      orderDownTo: SystemTest
      # The CAB meets once a week: eight days always include a meeting.
      ratify: {approvals: [{role: cab, count: 2}], within: 192h}
      reviewWithin: 192h
    draft: true
    attempts: 2
    independence: Function
  exit:
    signOffs: [{role: business, count: 1}]
  data: {allowed: [Production]}
  drift: {mode: Detect, interval: 5m, ignore: [/spec/replicas]}
  # Those who keep it running do more than anybody else, and create no releases.
  access:
  - {level: Operate, purpose: Operations, subjects: [{kind: Group, name: site-reliability}]}
---
apiVersion: lockflight.dev/v1alpha1
kind: Environment
metadata: {name: uat, namespace: lockflight-system}
spec:
  tier: UAT
  governance: {approvals: [{role: cab, count: 2}]}
  entry:
    taggedOnly: true
    images: {require: Digest}
  calendarRef: {name: four-weekly}
  exit:
    signOffs: [{role: business, count: 1}]
  data: {allowed: [Anonymized]}
  drift: {mode: Detect}
