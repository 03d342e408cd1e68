# The operator's namespace is the one this chart is installed into.
# The chart refuses settings that would have no effect. A part whose `enabled` is commented out is off; to keep its settings
# while it is off, write `enabled: false`.

image:
  # Repository of the image built with the Dockerfile.
  # lockflight/lockflight is a placeholder, which is never pulled by tag.
  repository: lockflight/lockflight
  # Default: the chart's appVersion.
  tag: ""
  # sha256:…; takes precedence over the tag. Use a digest in production.
  digest: ""
  # An upgrade that keeps the image is refused. If the image was already right, the message says what to set here.
  builtFor: ""
  pullPolicy: IfNotPresent

imagePullSecrets: []

# 2 adds a standby; see docs/install.md. 0 if you run the operator outside of the cluster, as the demo does.
replicas: 1

serviceAccount:
  # The admission policies identify the operator by this name.
  name: lockflight
  # For workload identity: eks.amazonaws.com/role-arn, azure.workload.identity/client-id, or iam.gke.io/gcp-service-account.
  annotations: {}

settings:
  # "engine" runs Helm's actions in one long-running process. "program" starts the helm program for each of them, which is
  # slower, and cannot deploy Rollouts or follow spec.helm of an Environment.
  helmEngine: engine
  # How many Helm actions one stack may have at work in a cluster. See docs/performance.md.
  helmConcurrency: 4
  # Maximum number of objects processed concurrently.
  reconcileConcurrency: 16
  # Registries to contact without TLS, as host:port.
  plainHttpRegistries: []
  # For companies that allow only their own registry: where the images of other registries are, such as
  # {docker.io: registry.example/docker-hub}. Pods get their images from there. See docs/images.md.
  imageMirrors: {}
  # A chart's archive with its subcharts. Without them, Helm cannot store more than 1 MiB.
  chartMaxBytes: 10485760
  valuesMaxBytes: 262144
  # What Lockflight's objects may take in etcd, for the forecast of limits: three quarters of etcd's default quota.
  etcdBytes: 1536Mi
  # Revisions that Helm keeps per release.
  historyMax: 10
  leaseSeconds: 15
  resyncSeconds: 300
  planRetrySeconds: 30
  logLevel: info

registryCredentials:
  # A Secret of type kubernetes.io/dockerconfigjson, for private registries and chart repositories.
  secretName: ""
  # Registries that get tokens of the pod's cloud identity instead of a password; see docs/registries.md. The cloud is AWS,
  # Azure, or Google: [{host: 111122223333.dkr.ecr.eu-central-1.amazonaws.com, cloud: AWS}]
  workloadIdentity: []

clusters:
  # Secrets in the operator's namespace with the kubeconfigs of other clusters, which the operator may then read. See
  # docs/clusters.md.
  secretNames: []
  # Names of clusters with mode Pull. Each gets a service account here, as which its agent connects.
  agents: []

notifications:
  # Hosts to which notifications may be sent, such as hooks.slack.com or "*.example.com". Empty: all public ones. Hosts in
  # private networks and inside the cluster have to be named. See docs/notifications.md.
  hosts: []
  # Secrets in the operator's namespace with the addresses of notifiers there, which the operator may then read.
  secretNames: []

# Servers with Prometheus' HTTP API, which Environments can name to judge releases by their metrics. See docs/metrics.md.
# - name: main
#   url: https://prometheus.monitoring.svc:9090
#   secretName: prometheus  # optional, in the operator's namespace: token, or username and password; ca.crt; tls.crt, tls.key
#   login: AWS              # optional, with https: the pod's identity in AWS, Azure, or Google, instead of the Secret's token.
#                           # Or OpenShift, without secretName: the operator's own token, for a Service of this cluster such
#                           # as https://thanos-querier.openshift-monitoring.svc:9091
#   tenant: payments        # optional: the headers X-Scope-OrgID (Mimir, Cortex) and THANOS-TENANT
#   byNamespace: true       # optional: name the target namespace in each request, as OpenShift's port 9092 demands
#   delay: 2m               # optional: how long samples take to arrive there. Default 30s
#   stacks: [payments]      # optional: only these stacks may use this entry
#   clusters: [prod-eu]     # optional: only for these target clusters. The first entry of a name that applies is used
metricsServers: []

# The Git servers that confirm branches, tags, and reviews for Environments with entry.reviews. They need
# connector.enabled. See docs/reviews.md.
# - host: github.com
#   type: GitHub                       # or GitLab, or Gitea
#   secretName: github-app             # in the operator's namespace: token, or appId and privateKey; optionally ca.crt
#   apiUrl: https://git.example/api/v3 # optional. Default: where that type of server has its API
#   deploymentsSecretName: github-bot  # optional: report promotions as deployments, with this separate login
gitServers: []

# Sigstore's trusted roots, by the name that identities in entry.trust give as root; see docs/signatures.md. Each is the
# text of a trusted_root.json: --set-file trustRoots.github=trusted_root.json. Changes are recorded, and void no approval.
trustRoots: {}

secretsDigest:
  # A Secret with at least 32 random bytes in the key `key`. With it, plans contain keyed digests of secret values, so that
  # approvers see when one was changed. Empty: Helm creates the Secret. Argo CD and other tools that render the chart
  # without the cluster cannot do that: create one yourself. Without it, plans with secret values outside of Secrets need
  # new approvals after each restart of the operator. Without checkpoints.secretName, an archive needs it to sign backups.
  secretName: ""
  # For a restore: the key that Helm had generated for the lost hub (--set-file secretsDigest.key=lockflight.key).
  key: ""

archive:
  # Where backups and audit records go: Directory (a volume), S3, or None. With None, nothing is backed up, and all records
  # stay in the cluster. See docs/archive.md for what the archive needs.
  kind: None
  directory:
    # A PersistentVolumeClaim in the operator's namespace. Its file system needs hard links, and group 65532 has to be able to
    # write to it.
    claimName: ""
    # With a size, such as 100Gi, the chart creates that claim (by default lockflight-archive), and never deletes it.
    size: ""
    # Empty: the cluster's default class. Choose one with reclaimPolicy Retain that allows expansion.
    storageClassName: ""
    # A standby needs ReadWriteMany. It cannot be changed later.
    accessMode: ReadWriteOnce
  s3:
    endpoint: https://s3.amazonaws.com
    region: us-east-1
    bucket: ""
    prefix: ""
    # A Secret with the keys accessKey and secretKey. docs/archive.md has the policy that they need.
    secretName: ""
    # Instead of the Secret: the pod's role in AWS, by IRSA or EKS Pod Identity.
    workloadIdentity: false
    # Object lock: Off, Governance, or Compliance. Needs a bucket that was created with object lock, and s3:PutObjectRetention.
    lock: "Off"
  # Copies an archive on a volume, for its readers or in order to move it.
  copyTo:
    # S3 (the bucket above), Directory (the claim below, which you create), or None.
    kind: None
    claimName: ""
  # Days until archived records are removed from the cluster.
  clusterDays: 90
  # Days for which s3.lock protects a record. Nothing removes it from the archive.
  archiveDays: 2557
  # Interval in seconds at which new records are archived.
  seconds: 60

backups:
  # Interval at which the operator puts a backup into the archive; 0: only on `lockflight backup`. See docs/backup.md.
  seconds: 3600
  # Days until the operator deletes a backup from a volume; 0: never. For a bucket, use a lifecycle rule.
  days: 0

retention:
  # Days until finished promotions and changes move to the archive; 0: never. See docs/retention.md.
  objectDays: 90
  # Days until a release that is no longer needed moves to the archive, with its promotions and changes; 0: never.
  # buildDays is for those that did not reach UAT, and releaseDays for the others. We recommend 14 and 90.
  buildDays: 0
  releaseDays: 0

checkpoints:
  # A Secret with the keys url, to which signed checkpoints of the audit trail are posted, and key, an Ed25519 private key
  # in PEM format, which also signs the backups. Without url, it only does that.
  secretName: ""
  # Seconds until new records are included in a checkpoint. Without new records, one is posted every hour.
  seconds: 60

# Only to restore a lost hub (docs/backup.md): the operator may write what people decided, and does nothing else.
restoring: false

# Agents of other clusters may renew their own tokens. false: a person has to, before they expire.
renewTokens: true

# CA certificates that are trusted in addition to the system's, by the operator, Helm, and the web pages. See docs/network.md.
caBundle:
  # Either the certificates themselves (--set-file caBundle.pem=ca.crt), or a ConfigMap in this namespace and its key.
  pem: ""
  configMapName: ""
  key: ca-bundle.crt

proxy:
  # Such as http://proxy.example:3128. It is never used for the API server of this cluster, .svc, and .cluster.local.
  url: ""
  # More hosts without the proxy, as Go reads them: corp.example matches this name and all below it, .corp.example only those
  # below, corp.example:8443 only this port, and * everything. A range such as 10.0.0.0/8 matches only URLs with an IP address,
  # because host names are not resolved for this comparison.
  noProxy: []
  # A Secret with the keys username and password, if the proxy needs a login.
  secretName: ""

# More environment variables: [{name: …, value: …}], or with valueFrom.
extraEnv: []

crds:
  # CRDs are kept when the chart is uninstalled, because deleting them would delete all their objects.
  install: true

admission:
  # The policies in the API server. Without them, approvals are only as good as RBAC on the status subresource.
  enabled: true
  # Only installed before Kubernetes 1.36. It fills in who sent a request, so that kubectl and GitOps tools work as on
  # newer servers. docs/versions.md explains it.
  webhook:
    enabled: true
    replicas: 2
    # Merged into requests of 10m and 96Mi, and a limit of 256Mi.
    resources: {}
    # The API server has to reach the pods on this port. GKE's firewall allows 10250.
    port: 10250
    # For an API server that cannot reach pods, as on EKS with Calico's or Cilium's overlay network. Needs another port,
    # and the label pod-security.kubernetes.io/enforce=privileged on the namespace: see docs/versions.md.
    hostNetwork: false
    # https://HOST:PORT, if the API server has to call something else than the Service.
    url: ""
    # Mark what is written during break-glass access. For that, the webhook gets to see these writes.
    markBreakGlass: true
    certManager:
      # {name: …, kind: ClusterIssuer}: get the certificate from cert-manager. Empty: each pod makes its own.
      issuerRef: {}

roles:
  # The approval roles that the ClusterRoles lockflight-cab and lockflight-emergency-cab contain.
  cab: [cab]
  emergencyCab: [ecab]

# Who has which job in all stacks, as subjects of RBAC: {kind: Group, name: change-advisory-board}. For a single stack, use
# the chart lockflight-stack. See docs/rights.md.
people:
  incidentManagers: []          # start and end emergency access to guarded namespaces
  platformAdmins: []            # change all rules, and assign namespaces to stacks
  releaseManagers: []           # steer the trains of all stacks, and approve nothing
  onCall: []                    # abort, roll back, raise emergencies, hold releases, and declare freezes
  cab: []
  emergencyCab: []
  auditors: []                  # read everything, including the audit trail and RBAC
  viewers: []
  legal: []                     # put a legal hold on audit records, and lift it
  restorers: []                 # restore a backup, or continue a lost chain of audit records from the archive
  backupOperators: []           # have the operator make a backup

# Leaves user and groups of the pods to the platform. On OpenShift, that happens anyway.
arbitraryUser: false

# Target namespaces in which only releases change anything. See docs/guard.md.
guard:
  # For each tier: Deny, Audit (only report and warn), or Off. In a namespace with the label lockflight.dev/guard: Audit,
  # nothing is refused, whatever its tier.
  enforcement: {UAT: Deny, Production: Deny}
  # The namespace that this chart is installed into.
  root: Deny
  # Profiles of the platform and its add-ons: what their controllers may write, and what they may add to pods. See docs/profiles.md.
  # EKS, AKS, GKE, OpenShift, K3S (also for RKE2), KWOK, Calico, Cilium, Istio, Linkerd, CertManager, ExternalSecrets, Vault,
  # Reloader, KEDA, Velero, ArgoRollouts, Flagger, ArgoCDOperator. Kubernetes' own controllers may always write.
  platforms: []
  # Add-ons that do not run in their usual namespace: {Reloader: tools}
  namespaces: {}
  # Your own profiles; docs/profiles.md has an example. A line of a writer may end with limits, and a write has to meet all of
  # them. A pattern has at most one *.
  #   own           the object is not Helm's record, and has no field that Helm, Flux, or Argo CD wrote
  #   names=a,b-*   the object has such a name
  #   marked=key    the object has a label or annotation with this key; one that exists must have had it before the write
  #   audiences=a   a token is requested for these audiences alone
  #   only=a,b      it is an update that changes nothing else. It can name a top-level field (status), a field of the spec
  #                 (spec.replicas) or of the metadata (finalizers), label:KEY, or annotation:KEY. For Deployments, StatefulSets,
  #                 and DaemonSets, it can also name variable:NAME or podAnnotation:KEY in the pod template.
  profiles: []
  # Additional writers for every guarded namespace: "group:backup create,update secrets"; see docs/guard.md.
  writers: []
  breakGlass:
    # Group that can write to a guarded namespace during emergency access.
    group: lockflight-break-glass
    # Maximum duration of the access, in h, m and s.
    longest: 4h

# How names are attributed to persons, beyond the forms that are built in. See docs/persons.md.
# Where rules need approval, a change here closes the gate Rules until the baselines are approved again.
# In a pattern, * is the only special character. Each is tried on the whole name and on the person's ID, so jenkins covers
# oidc:jenkins. The settings are printable ASCII without ", &, <, and >, and at most 60,000 bytes in all.
identities:
  # Up to 16 further forms of names, each with one *: {match: "*@old.bank.example", person: "*@bank.example"}. The first that
  # matches counts. The text of its * replaces the * in person, and cannot contain :, #, or /, nor @ if person has one.
  patterns: []
  # Names that follow no pattern, applied after the patterns: {person: sam@bank.example, names: [sam@home.example, octosam]}.
  # At most 500 entries, with 16 names each. The three lists below take 64 entries each.
  aliases: []
  # IAM roles whose session names an identity provider sets: arn:aws:iam::111122223333:role/Okta-*
  federatedRoles: []
  # Pipelines and other programs that look like people: arn:aws:sts::111122223333:assumed-role/ci-*/*
  programs: []
  # Names that several people use, or that their holder can choose: oncall@bank.example
  shared: []

networkPolicy:
  enabled: true
  # Who may read the metrics, which name all stacks and applications (NetworkPolicyPeer list). Empty: every pod.
  ingressFrom:
  - namespaceSelector:
      matchExpressions:
      - key: kubernetes.io/metadata.name
        operator: In
        values: [monitoring, prometheus, observability, kube-prometheus-stack, kube-system, gmp-system, gke-gmp-system,
                 cattle-monitoring-system, openshift-monitoring, openshift-user-workload-monitoring]
  # TCP ports that the pods may connect to, besides those of the addresses in these values: those of API servers,
  # registries, mail servers, and other addresses in objects and Secrets. The operator gets the ports of archive.s3.endpoint,
  # metricsServers, settings.plainHttpRegistries, settings.imageMirrors, and registryCredentials.workloadIdentity; the web pages
  # that of web.oidc.issuer; the connector those of gitServers; and all three those of proxy.url and of URLs in extraEnv.
  egressPorts: [443, 6443]

serviceMonitor:
  # Needs the Prometheus operator's CRDs.
  # enabled: true
  interval: 30s
  labels: {}

monitoring:
  alerts:
    # Needs the Prometheus operator's CRDs. See docs/monitoring.md.
    # enabled: true
    labels: {}
    # Where the alerts link to: {alert} becomes the name of the alert.
    runbookUrl: docs/runbooks/{alert}.md
  dashboards:
    # ConfigMaps for the sidecar of Grafana.
    # enabled: true
    labels: {grafana_dashboard: "1"}

connector:
  # The process that talks to ServiceNow, Jira Service Management, and gitServers; see docs/connector.md.
  # enabled: true
  # The Secrets of the ChangeSystems. It can read only these, and those in gitServers.
  secretNames: []
  # The roles in which it may relay decisions. Empty: roles.cab and roles.emergencyCab.
  roles: []
  replicas: 1
  # How often each ticket is read, as far as requestsPerMinute allows. One request reads 50 tickets.
  pollSeconds: 15
  requestsPerMinute: 20
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}

web:
  # Web pages for people who do not use a terminal; see docs/web-in-cluster.md. `kubectl lockflight ui` needs none of this.
  # enabled: true
  # Where people open them, such as https://lockflight.example. TLS ends at the ingress or the proxy in front.
  address: ""
  # Proxy: a proxy in front logs people in and passes on their token. OIDC: the pages do it.
  # Default: OIDC if oidc names a provider, and otherwise Proxy.
  # login: OIDC
  oidc:
    issuer: ""
    clientId: ""
    # A Secret with the entry clientSecret; empty for a public client.
    secretName: ""
    # Empty: those of openid, profile, email, groups, and offline_access that the provider offers.
    scopes: ""
    # Which token the API server accepts: id, or access on AKS.
    token: id
  # Links with which calendar programs subscribe to the release calendar.
  calendarLinks:
    # A Secret with the entry key, at least 32 random characters; empty: no links. A new key ends all links.
    secretName: ""
    # Links that end early: their IDs, or the names of users.
    revoked: []
  # For people who chose no time zone.
  timeZone: UTC
  # Who may connect to the pages (NetworkPolicyPeer list), such as the ingress controller. Empty: everybody in the cluster.
  ingressFrom: []
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}

resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 1Gi}

# Gives Helm enough time to record a canceled action as failed.
terminationGracePeriodSeconds: 60

# For all pods.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
