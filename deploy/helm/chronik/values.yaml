# docs/kubernetes.md explains these values by task.

# The number of nodes. Add nodes by raising it. Before you lower it, drain the last nodes.
nodes: 3

image:
  # The repository to which you have pushed the release image.
  repository: chronik
  # The chart's appVersion, unless you set it.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Server settings, by flag name: num-partitions: 6
# The chart itself sets node-id, data-dir, peers, raft-addr and advertised-raft-addr. With tls it
# sets certs-dir, and puts ssl:// before a kafka-addr without a protocol.
# schema-registry-addr: 0.0.0.0:8081 turns the schema registry on, at port 8081 of the Service.
settings: {}

# Broker configs, by Kafka's names: log.retention.hours: 7d
kafkaConfig: {}

# Listeners for Kafka clients, by name. The listener "default" always exists: its port is 9092, and its protocol is
# ssl with tls and plaintext without. Further ones need a port and a protocol.
listeners: {}
#  default:
#    protocol: sasl_ssl           # plaintext, ssl, sasl_plaintext or sasl_ssl
#  public:
#    port: 9094
#    protocol: sasl_ssl
#    clientAuth: none             # client certificates (mTLS): none, requested or required
#    certificateSecretName: ""    # a secret with tls.crt and tls.key, presented instead of the nodes' own certificates
#    external:                    # for clients outside of Kubernetes
#      host: kafka.example.com    # one load balancer; with {node} in it, as in kafka-{node}.example.com, one for each node
#      port: 9094                 # the load balancers' port, if it is not the listener's
#      annotations: {}            # for their Services; {node} is replaced here too
#      sourceRanges: []           # the client CIDR ranges that they allow
#      loadBalancerClass: ""

# The first administrator, which is a super user. The pods' own commands authenticate as this user on SASL listeners.
admin:
  # A secret with the keys username and password.
  secretName: ""

# Single sign-on with OpenID Connect. Most values are the server's --oidc flags of the same names; see docs/sso.md.
# It needs a sasl_ssl listener.
oidc:
  issuer: ""
  clientId: ""
  # A secret with the key client-secret, unless clientId is a public client.
  clientSecretName: ""
  # A public client for chronik login, if clientId has a secret.
  cliClientId: ""
  scopes: []
  userClaim: ""
  groupsClaim: ""
  # A secret with the key ca.crt, if the provider has a private CA.
  caSecretName: ""
  allowWithoutAcls: false
  # The address at which browsers reach the console. It adds the Service NAME-console, for your Ingress.
  consoleUrl: ""
  # Further issuers of tokens for services, by their principals' prefix. They work without the values above. Each has issuer
  # and audience, and may have userClaim, groupsClaim, keysUrl and caSecretName. With kubernetes: true, the nodes read the
  # keys from this cluster's API server:
  #   k8s: {issuer: "https://kubernetes.default.svc.cluster.local", audience: orders, kubernetes: true}
  serviceIssuers: {}

# Produce and consume over HTTP, at port 8082 of the Service. settings.http-access controls access.
# settings.http-cors-origins lists the web pages that may use it: [https://app.example.com]
http:
  enabled: false

# The object storage bucket for tiered storage and backups.
bucket:
  # For example s3://my-bucket/orders?region=eu-west-1
  url: ""
  # A separate bucket for topics with remote.replication.enable; see docs/remote-replication.md.
  replicationUrl: ""
  # A secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secretName: ""

# Runs chronik apply after each install and upgrade.
apply:
  # Topics, users, ACLs and so on: as YAML below this key, or by --set-file apply.file=cluster.yaml
  file:
  # A secret whose keys become environment variables, for the file's passwords.
  secretName: ""
  # The flags of the same names.
  prune: false
  pruneAll: false
  allowDataLoss: false
  allowMovingKeys: false

# Runs chronik table write-all, which keeps an Iceberg table up to date for each matching topic; see docs/tables.md.
tables:
  # Patterns such as ["shop.*"]. Without any, there is no writer.
  topics: []
  exclude: []
  # The catalog's namespace for the tables.
  namespace: ""
  # A secret with the key catalog.properties, and with the files that it names.
  catalogSecretName: ""
  # Further flags: [--every=1m, --expire-snapshots=false]
  extraArgs: []
  # The chart gives the writer a password or a cert-manager certificate, and its ACLs. For an identity that you manage
  # yourself, name a secret with username and password for SASL, or one with ca.crt, client.crt and client.key for TLS.
  userSecretName: ""
  certificateSecretName: ""
  # For access to the tables' bucket: a secret whose keys become environment variables, or a service account.
  envSecretName: ""
  serviceAccountName: ""
  podAnnotations: {}
  resources:
    requests:
      cpu: 250m
      memory: 512Mi
    limits:
      memory: 1Gi

# Turns off the quorum safety checks for the first upgrade with this value: --set repair=$(date +%s)
# With Argo CD they stay off until you empty it.
repair: ""

# The DNS domain of the Kubernetes cluster, which is part of each node's advertised address.
clusterDomain: cluster.local

tls:
  # A secret with ca.crt, and node-1.crt and node-1.key for node 1, and so on. With it, every connection is encrypted and needs a
  # certificate (mTLS). client.crt and client.key in it let pods ask their cluster whether it is in sync. That
  # client is a new cluster's super user. Each pod sees its own key only. So it does not notice when you change the secret: run
  # kubectl rollout restart afterwards.
  secretName: ""
  # Uses cert-manager's secrets instead of secretName. Nodes reload renewed certificates without a restart.
  certManager:
    enabled: false
    # The issuer of the Certificates that the chart makes, such as {name: orders-ca}. It must fill ca.crt.
    # Without it you make the Certificates yourself.
    issuerRef: {}

persistence:
  size: 20Gi
  # The default storage class, unless you set it.
  storageClassName: ""

# A node uses the memory that it is given, and adapts to the limit.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 2Gi

# How many nodes Kubernetes may evict at a time when it drains machines.
podDisruptionBudget:
  maxUnavailable: 1

# soft prefers a separate machine for each node, and hard requires it.
antiAffinity: soft

zones:
  # soft prefers an even spread of the nodes over zones. hard requires it, over at least three zones, so a pod stays
  # pending rather than get its volume in the wrong zone. hard ignores the machines whose taints the pods do not tolerate,
  # and thus the pods on cordoned ones. To count those, use soft, and a rule of your own in topologySpreadConstraints.
  spread: soft
  # Lets the status and an alert report a cluster that would not survive the loss of a zone, even if it has fewer than three.
  mustSurviveLoss: false
  # Kubernetes 1.35 and later tell the nodes their zones, so that replicas are spread over zones as well.
  # This lets them learn their zones in earlier versions. It adds a ClusterRole that may read Node objects.
  fromNodes: false
  # Lets consumers that set client.rack read from a replica in their own zone, which saves cross-zone traffic.
  # Consumers with franz-go need 1.22.4 or later. A replica.selector.class in kafkaConfig takes precedence.
  followerFetching: false

# Lets only the nodes of this release reach the inter-node port. clients and monitoring list the sources that may reach
# the Kafka and metrics ports, as in a NetworkPolicy ("from"). An empty list allows all sources.
networkPolicy:
  enabled: true
  clients: []
  monitoring: []
  # More rules, as in a NetworkPolicy ("ingress"). A service mesh needs one for its own port, such as
  # 15008 for Istio's ambient mode or 4143 for Linkerd: [{ports: [{port: 15008}]}]
  # The mesh's policies then decide which programs reach the ports behind it.
  extraIngress: []

# Adds a PodMonitor for the Prometheus operator. Without tls, that opens the metrics to every program that reaches the pods,
# with pseudonyms for topics and groups if a listener asks for credentials.
podMonitor:
  enabled: false
  labels: {}
  # With tls, Prometheus gets a token that reads the metrics and nothing else. The chart makes one,
  # unless you name a secret whose key "token" has 20 characters or more. Name one if you deploy with
  # helm template or Argo CD, which would make a new token each time.
  tokenSecretName: ""

# Adds a PrometheusRule with the alerts for this release. It needs podMonitor.
prometheusRule:
  enabled: false
  # The labels by which your Prometheus selects rules.
  labels: {}
  # Further labels for every alert: {team: streaming}
  alertLabels: {}
  # Alerts to leave out: [ChronikGroupFallsBehind]
  disabled: []

# Adds a ConfigMap with the dashboard, which Grafana's sidecar loads.
grafanaDashboard:
  enabled: false
  # The labels by which the sidecar selects dashboards. Without any, the label is grafana_dashboard: "1".
  labels: {}
  annotations: {}
  # The namespace that the sidecar watches, if it is not the release's.
  namespace: ""

# Seconds that a node may take to stop. It needs 10 at most.
terminationGracePeriodSeconds: 30
# Seconds for which a terminating pod keeps serving while a quorum depends on it. 0 turns that off.
stopWaitSeconds: 300

# A secret with the files of --links-dir: NAME.properties for each link, and its certificates.
linksSecretName: ""

# A secret whose key `keytab` enables Kerberos. It needs a principal for each host name that clients connect to.
keytabSecretName: ""

# More environment variables, as in a pod. A variable overrides the same setting in `settings`.
extraEnv: []
# More volumes and their mounts, as in a pod.
extraVolumes: []
extraVolumeMounts: []

jobs:
  # An upgrade deletes the pods that can't start with the earlier values. Turn that off if you may not create a Role.
  replacePods: true
  # The pods of the chart's Jobs disable Istio's and Linkerd's sidecar injection, unless these annotations say otherwise.
  podAnnotations: {}

podAnnotations: {}
podLabels: {}
serviceAccountName: ""

# Leaves the user and group ids of all pods to the platform, as OpenShift's restricted-v2 policy demands. Otherwise they are 65532.
openShift: false
# Fields that replace those of the chart in the securityContext of all pods: {runAsUser: 1000, fsGroup: 1000}
podSecurityContext: {}

# Scheduling, as in a pod. These apply to all pods. The same keys below jobs and tables replace them for those pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
schedulerName: ""
runtimeClassName: ""
# The nodes get this in addition to antiAffinity. Other pods get only its nodeAffinity.
affinity: {}
# Only the nodes get these, in addition to zones.spread. A constraint without a labelSelector counts this release's nodes.
topologySpreadConstraints: []
