apiVersion: v2
name: service
description: A Deployment with a password, an optional migration, and a test that starts no pod.
version: 1.0.0
