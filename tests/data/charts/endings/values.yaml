image: registry.example/app@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
edition: 1
# What fails, unless the chart is renamed: rollout, test, pre-upgrade, post-upgrade, or pre-rollback.
fails: ""
# Whether each edition changes immutable fields.
immutable: false
