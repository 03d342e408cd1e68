# Health of the kinds for which Flux's own rules (kstatus) are not enough: name this component in the kustomization.yaml
# that holds your Flux Kustomizations, and label those that sync objects of Lockflight. docs/gitops.md
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- path: health-checks.yaml
  target: {group: kustomize.toolkit.fluxcd.io, kind: Kustomization, labelSelector: lockflight.dev/health-checks=enabled}
