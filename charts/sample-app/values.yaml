# By digest, as UAT and Production require.
image: docker.io/library/busybox@sha256:9db7b59979c38555a39def84a31fb98b5296952f9e3afd4f6f11f05b07adfab0
replicas: 1
# The text of its page.
message: Hello
# With `lockflight dev up --metrics`: the percentage of its requests that fail.
errorPercent: 0
database:
  # If set, it is stored in a Secret.
  password: ""
test:
  # true: the Helm test fails.
  fail: false

# Leaves user and groups of the pods to the platform. On OpenShift, that happens anyway.
arbitraryUser: false
