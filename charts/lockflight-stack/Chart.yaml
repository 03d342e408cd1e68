apiVersion: v2
name: lockflight-stack
description: One stack - its environments, the namespaces they deploy into, and who may do what
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
keywords: [release-management, change-management, rbac]
