image: registry.example/app:1.0.0
size: 1Gi
edition: first
tier: front
logs: false
broken: false
