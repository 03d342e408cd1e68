apiVersion: v2
name: lockflight
description: The Lockflight operator, its API and the admission policies that hold with the operator down
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
keywords: [release-management, change-management, progressive-delivery, helm]
