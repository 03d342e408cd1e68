# The CAB gets one mail a day with what it has to decide. The security team learns of modifications at once.
apiVersion: lockflight.dev/v1alpha1
kind: Notifier
metadata:
  name: change-board
  namespace: lockflight-system
spec:
  to: {email: {secretRef: {name: mail-server}, to: [change-board@bank.example]}}
  asks: [cab]
  news: [Meeting, Freeze]
  digest: {at: "08:30", timeZone: Europe/Berlin}
---
apiVersion: lockflight.dev/v1alpha1
kind: Notifier
metadata:
  name: security
  namespace: lockflight-system
spec:
  to: {cloudEvents: {secretRef: {name: security-events}}}
  news: [Unauthorized]
  tiers: [UAT, Production]
