apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "eks:addon-cluster-admin"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "cluster-admin"}
subjects:
- {apiGroup: rbac.authorization.k8s.io, kind: User, name: "eks:addon-manager"}
