apiVersion: v1
kind: Namespace
metadata: {name: argocd}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: argocd-application-controller, namespace: argocd}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: argocd-applicationset-controller, namespace: argocd}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: argocd-server, namespace: argocd}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: argocd-application-controller, namespace: argocd}
rules:
- {apiGroups: [""], resources: [secrets, configmaps], verbs: [get, list, watch]}
- {apiGroups: [argoproj.io], resources: [applications, applicationsets, appprojects], verbs: [create, delete, get, list, patch, update, watch]}
- {apiGroups: [""], resources: [events], verbs: [create, list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: argocd-application-controller, namespace: argocd}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: argocd-application-controller}
subjects:
- {kind: ServiceAccount, name: argocd-application-controller, namespace: argocd}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: argocd-application-controller}
rules:
- {apiGroups: ["*"], resources: ["*"], verbs: ["*"]}
- {nonResourceURLs: ["*"], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: argocd-application-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: argocd-application-controller}
subjects:
- {kind: ServiceAccount, name: argocd-application-controller, namespace: argocd}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: argocd-server}
rules:
- {apiGroups: ["*"], resources: ["*"], verbs: [delete, get, patch]}
- {apiGroups: ["*"], resources: ["*/finalizers"], verbs: [update]}
- {apiGroups: [""], resources: [events], verbs: [list]}
- {apiGroups: [""], resources: [pods, pods/log], verbs: [get]}
- {apiGroups: [argoproj.io], resources: [applications, applicationsets], verbs: [get, list, watch]}
- {apiGroups: [batch], resources: [jobs], verbs: [create]}
- {apiGroups: [argoproj.io], resources: [workflows], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: argocd-server}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: argocd-server}
subjects:
- {kind: ServiceAccount, name: argocd-server, namespace: argocd}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: argocd-applicationset-controller}
rules:
- {apiGroups: [argoproj.io], resources: [applications, applicationsets, applicationsets/finalizers], verbs: [create, delete, get, list, patch, update, watch]}
- {apiGroups: [argoproj.io], resources: [applicationsets/status], verbs: [get, patch, update]}
- {apiGroups: [argoproj.io], resources: [appprojects], verbs: [get, list, watch]}
- {apiGroups: [""], resources: [events], verbs: [create, get, list, patch, watch]}
- {apiGroups: [""], resources: [configmaps], verbs: [create, delete, get, list, patch, update, watch]}
- {apiGroups: [""], resources: [secrets], verbs: [get, list, watch]}
- {apiGroups: [apps, extensions], resources: [deployments], verbs: [get, list, watch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, delete, get, list, patch, update, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: argocd-applicationset-controller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: argocd-applicationset-controller}
subjects:
- {kind: ServiceAccount, name: argocd-applicationset-controller, namespace: argocd}
