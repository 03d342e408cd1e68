apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "rke2-cloud-controller-manager"}
rules:
- {apiGroups: [""], resources: [nodes], verbs: ["*"]}
- {apiGroups: [""], resources: [services/status], verbs: [patch]}
- {apiGroups: [""], resources: [services], verbs: [patch, update]}
- {apiGroups: [""], resources: [serviceaccounts], verbs: [create]}
- {apiGroups: [apps], resources: [daemonsets], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "rke2-cloud-controller-manager"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "rke2-cloud-controller-manager"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: User, name: "rke2-cloud-controller-manager"}
