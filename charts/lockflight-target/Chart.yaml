apiVersion: v2
name: lockflight-target
description: Lets a Lockflight hub deploy to this cluster, and guards the namespaces to which it deploys
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
keywords: [release-management, change-management, progressive-delivery, helm]
