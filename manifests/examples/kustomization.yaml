apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- stack
- delivery/payments.yaml
- delivery/ledger.yaml
