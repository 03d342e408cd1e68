# Health of Lockflight's kinds for an Argo CD that kustomize installs: name this component there. docs/gitops.md
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configMapGenerator:
- name: argocd-cm
  behavior: merge
  files:
  - resource.customizations.health.lockflight.dev_ChangeRequest=health/ChangeRequest.lua
  - resource.customizations.health.lockflight.dev_ChangeSystem=health/ChangeSystem.lua
  - resource.customizations.health.lockflight.dev_Cluster=health/Cluster.lua
  - resource.customizations.health.lockflight.dev_Delegation=health/Delegation.lua
  - resource.customizations.health.lockflight.dev_Environment=health/Environment.lua
  - resource.customizations.health.lockflight.dev_FreezeWindow=health/FreezeWindow.lua
  - resource.customizations.health.lockflight.dev_Notifier=health/Notifier.lua
  - resource.customizations.health.lockflight.dev_Promotion=health/Promotion.lua
  - resource.customizations.health.lockflight.dev_Release=health/Release.lua
  - resource.customizations.health.lockflight.dev_ReleaseCalendar=health/ReleaseCalendar.lua
  - resource.customizations.health.lockflight.dev_StandardChange=health/StandardChange.lua
generatorOptions:
  disableNameSuffixHash: true
