apiVersion: lockflight.dev/v1alpha1
kind: ReleaseCalendar
metadata:
  name: four-weekly
  namespace: payments
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  timeZone: Europe/Berlin
  sprint: {start: "2026-11-02", length: 2w}
  train: {sprints: 2, cutOff: "-3bd 17:00", candidate: "+0bd 09:00", production: "+1bd 09:00", productionFor: 2bd}
