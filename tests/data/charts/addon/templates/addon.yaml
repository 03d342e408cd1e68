{{- $name := .Release.Name }}
{{- $shared := printf "%s-%s" .Release.Namespace .Release.Name }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: controller}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $shared }}}
rules:
- {apiGroups: ["*"], resources: ["*"], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $shared }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $shared }}}
subjects:
- {kind: ServiceAccount, name: controller, namespace: {{ .Release.Namespace }}}
- {kind: ServiceAccount, name: horizontal-pod-autoscaler, namespace: kube-system}
{{- /* Two Roles with the same name, and different rules. */}}
{{- range $namespace, $lease := dict .Release.Namespace $name "kube-system" "leader" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $shared }}, namespace: {{ $namespace }}}
rules:
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $lease }}], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $shared }}, namespace: {{ $namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $shared }}}
subjects:
- {kind: ServiceAccount, name: controller, namespace: {{ $.Release.Namespace }}}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $shared }}-authentication, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: extension-apiserver-authentication-reader}
subjects:
- {kind: ServiceAccount, name: controller, namespace: {{ .Release.Namespace }}}
---
apiVersion: v1
kind: Service
metadata: {name: {{ .Release.Namespace }}-metrics, namespace: kube-system}
spec:
  clusterIP: None
  selector: {k8s-app: kube-dns}
  ports:
  - {name: metrics, port: {{ .Values.metricsPort | default 9153 }}}
---
# Helm creates hooks in the order of their names, so the binding comes before its role.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: setup-binding
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: setup-role}
subjects:
- {kind: ServiceAccount, name: setup}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: setup-role
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
rules:
- {apiGroups: [""], resources: [secrets], verbs: ["*"]}
