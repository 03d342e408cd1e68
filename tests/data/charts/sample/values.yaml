image: registry.example/sample@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
replicaCount: 1
greeting: hello
farewell: ""
password: ""
# Ask the test pod to fail.
failTest: false
# Ask a hook to fail that runs before anything is applied.
failHook: false
# Pods that no node takes: the rollout never becomes ready.
unschedulable: false
