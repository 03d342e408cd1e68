apiVersion: lockflight.dev/v1alpha1
kind: FreezeWindow
metadata:
  name: year-end
  namespace: payments
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  reason: Year end
  timeZone: Europe/Berlin
  start: "2026-12-18T18:00:00"
  recurrence: {rrule: FREQ=YEARLY, duration: 414h} # until January 5
  environments: {tiers: [Production]}
  exempt: {changeTypes: [Emergency]}
