# The stack's name and namespace.
stack: ""

# Empty: installs the stack on the hub, without the target namespaces in other clusters. The name of a Cluster: installs only
# the target namespaces of environments that name it in spec.target, and the deployers' rights there.
cluster: ""

# Default: one application with the name of the stack. At most 256, because an Environment's status lists them.
applications: []

# tier: Local, Integration, SystemTest, UAT, or Production. spec: any other field of an Environment's spec.
# Without spec.promotesFrom, releases come from the environments of the next lower tier in this list.
# formerNamespaces: where the deployer keeps its rights after a target has moved; see docs/renaming-and-moving.md.
environments: []
# - {name: integration, tier: Integration}
# - {name: production, tier: Production, spec: {changeControl: {normal: {approvals: [{role: cab}]}}}}

# Who has which job; see docs/rights.md. Subjects as in RBAC: {kind: Group, name: payments-team},
# {kind: User, name: jo@example}, {kind: ServiceAccount, name: ci, namespace: payments}.
people:
  releasers: []                 # create releases, promotions and changes, and submit changes created by automation
  promoters: {}                 # by environment: {production: [subjects]}: of the releasers, only these may promote there
  onCall: []                    # abort, roll back, raise emergencies, hold releases, and declare freezes
  approvers: {}                 # by role: {cab: [subjects]}: approve and review changes, declare and lift freezes
  deputies: {}                  # by role: {cab: [subjects]}: approve for whoever delegated to them (Delegation)
  signers: {}                   # by role: {business: [subjects]}: sign off releases
  attesters: {}                 # by evidence type: {unit-tests: [subjects]}: add evidence, such as CI. If nobody is named for
                                # any type that the environments require, the releasers may add it
  waivers: {}                   # by role: waive evidence
  relays: {}                    # by role: record decisions made in other systems
  governors: []                 # change environments, freezes, calendars, and standard changes
  auditors: []                  # read, and see who has which right here
  viewers: []                   # read. So may everybody named above

# Name of a service account in the stack's namespace as which Argo CD or Flux applies releases and changes. It is one of the
# releasers, and may also delete what is no longer in Git. Empty: none.
gitops:
  serviceAccount: ""

# For environments that Argo CD deploys; see docs/argocd.md.
argoCD:
  # For a namespace-scoped instance of OpenShift GitOps or the Argo CD operator: labels the targets, so that it manages them.
  namespaceScoped: false
  # What the AppProjects of the targets get. The entries add to each other, and their keys can be any names.
  projects: {}
  #  team:
  #    environments: [production]   # default: all. namespaces selects by target namespace
  #    roles: {developers: {groups: [payments-team], allow: [get, logs, sync]}}   # default: [get]
  #    labels: {team: payments}     # likewise annotations, syncWindows, sourceNamespaces, and orphanedResources

# Person: nobody can approve what they created, edited, or requested. Function: in addition, whoever may create releases or
# promotions here cannot approve here. Then also set changeControl.independence: Function in the environments.
independence: Person

# The operator's service account.
operator:
  namespace: lockflight-system
  serviceAccount: lockflight

# What charts may install in a target namespace: the rights of the virtual user lockflight:deployer:<namespace>. For charts
# with Roles and RoleBindings, add these to extraRules, with the rights that they grant.
deployer:
  rules:
  - apiGroups: [""]
    resources: [configmaps, secrets, services, serviceaccounts, persistentvolumeclaims, pods]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [apps]
    resources: [deployments, statefulsets, daemonsets]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [batch]
    resources: [jobs, cronjobs]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, networkpolicies]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, update, patch, delete]
  # To see when the objects above are ready.
  - apiGroups: [""]
    resources: [events, pods/log, replicationcontrollers]
    verbs: [get, list, watch]
  - apiGroups: [apps]
    resources: [replicasets, controllerrevisions]
    verbs: [get, list, watch]
  extraRules: []
  # For environments with spec.target.clusterResources: what ClusterRoles in charts may grant to the charts' service accounts.
  # The deployer itself still writes only these resources and its own namespace.
  clusterRules: []

# What charts need in addition, as `lockflight stack rights CHART --stack-values FILE` prints it; see docs/cluster-add-ons.md.
# The entries add to each other, to deployer, and to the environments above. Their keys can be any names.
needs: {}

# How many objects of each kind the stack may have (ResourceQuota), such as {releases: 10000, promotions: 10000,
# changerequests: 5000, environments: 100, freezewindows: 500}. None by default, because Kubernetes refuses new objects until
# it has counted the existing ones, which can take five minutes after the CRDs were installed.
quota: {}
