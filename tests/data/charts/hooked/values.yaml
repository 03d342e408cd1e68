image: registry.example/sample@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
# The data of the Secret token. Without it, the Secret is empty; with the value none, it is left out.
token: ""
# The annotations of the migration's pod, such as lockflight.dev/kwok-fail.
migration: {}
# Add objects that a tool would repeat or damage.
oddities: false
# Add a hook of Argo CD.
preSync: false
# The annotations of its pod.
preSyncPod: {}
# Add a ConfigMap with what lookup finds in the Secret theirs.
copy: false
