# stack.yaml is rendered from values.yaml by charts/lockflight-stack.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- stack.yaml
- freezewindow.yaml
- releasecalendar.yaml
# The Environments name these objects, so the names must not change with the content.
generatorOptions: {disableNameSuffixHash: true}
configMapGenerator:
- {name: ledger-production, namespace: payments, files: [values.yaml=ledger-production-values.yaml]}
# Never commit real passwords like this: encrypt them, or let your secret store create Secrets with these names.
secretGenerator:
- {name: payments-test, namespace: payments, literals: ["password=example-payments-test"]}
- {name: payments-production, namespace: payments, literals: ["password=example-payments-production"]}
- {name: ledger-test, namespace: payments, literals: ["password=example-ledger-test"]}
- {name: ledger-production, namespace: payments, literals: ["password=example-ledger-production"]}
