apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "aks-cluster-admin-binding"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "cluster-admin"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: User, name: "clusterAdmin"}
- {apiGroup: rbac.authorization.k8s.io, kind: User, name: "clusterUser"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "aks-service"}
rules:
- {apiGroups: [""], resources: [pods, secrets], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "aks-service-rolebinding"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "aks-service"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: User, name: "aks-support"}
