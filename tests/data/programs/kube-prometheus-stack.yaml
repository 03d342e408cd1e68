apiVersion: v1
kind: Namespace
metadata: {name: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-operator, namespace: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-prometheus, namespace: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-alertmanager, namespace: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-grafana, namespace: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-kube-state-metrics, namespace: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-prometheus-node-exporter, namespace: monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-prometheus-stack-admission, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-prometheus-stack-operator}
rules:
- {apiGroups: [monitoring.coreos.com], resources: [alertmanagers, alertmanagers/finalizers, prometheusagents, prometheusagents/finalizers, prometheuses, prometheuses/finalizers, thanosrulers, thanosrulers/finalizers], verbs: [patch]}
- {apiGroups: [monitoring.coreos.com], resources: [alertmanagers/status, podmonitors/status, probes/status, prometheuses/status, prometheusagents/status, prometheusrules/status, scrapeconfigs/status, servicemonitors/status, thanosrulers/status], verbs: [create, update, patch, delete]}
- {apiGroups: [monitoring.coreos.com], resources: [alertmanagers, alertmanagerconfigs, podmonitors, probes, prometheusagents, prometheuses, prometheusrules, servicemonitors, scrapeconfigs, thanosrulers], verbs: [get, list, watch]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, watch, create, update, patch, delete]}
- {apiGroups: [""], resources: [configmaps, secrets], verbs: [get, list, watch, create, update, delete]}
- {apiGroups: [""], resources: [pods], verbs: [list, delete]}
- {apiGroups: [""], resources: [services, services/finalizers, endpoints], verbs: [get, create, update, delete]}
- {apiGroups: [""], resources: [nodes], verbs: [list, watch]}
- {apiGroups: [""], resources: [namespaces], verbs: [get, list, watch]}
- {apiGroups: ["", events.k8s.io], resources: [events], verbs: [patch, create]}
- {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, create, list, watch, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-prometheus-stack-operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-prometheus-stack-operator}
subjects:
- {kind: ServiceAccount, name: kube-prometheus-stack-operator, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-prometheus-stack-prometheus}
rules:
- {apiGroups: [""], resources: [nodes, nodes/metrics, services, endpoints, pods], verbs: [get, list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [get, list, watch]}
- {nonResourceURLs: [/metrics, /metrics/cadvisor], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-prometheus-stack-prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-prometheus-stack-prometheus}
subjects:
- {kind: ServiceAccount, name: kube-prometheus-stack-prometheus, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-prometheus-stack-grafana-clusterrole}
rules:
- {apiGroups: [""], resources: [configmaps, secrets], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-prometheus-stack-grafana-clusterrolebinding}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-prometheus-stack-grafana-clusterrole}
subjects:
- {kind: ServiceAccount, name: kube-prometheus-stack-grafana, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-prometheus-stack-kube-state-metrics}
rules:
- {apiGroups: [""], resources: [configmaps, endpoints, limitranges, namespaces, nodes, persistentvolumeclaims, persistentvolumes, pods, replicationcontrollers, resourcequotas, secrets, services], verbs: [list, watch]}
- {apiGroups: [apps], resources: [daemonsets, deployments, replicasets, statefulsets], verbs: [list, watch]}
- {apiGroups: [batch], resources: [cronjobs, jobs], verbs: [list, watch]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses, networkpolicies], verbs: [list, watch]}
- {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch]}
- {apiGroups: [storage.k8s.io], resources: [storageclasses, volumeattachments], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-prometheus-stack-kube-state-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-prometheus-stack-kube-state-metrics}
subjects:
- {kind: ServiceAccount, name: kube-prometheus-stack-kube-state-metrics, namespace: monitoring}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-prometheus-stack-admission}
rules:
- {apiGroups: [admissionregistration.k8s.io], resources: [validatingwebhookconfigurations, mutatingwebhookconfigurations], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-prometheus-stack-admission}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-prometheus-stack-admission}
subjects:
- {kind: ServiceAccount, name: kube-prometheus-stack-admission, namespace: monitoring}
