# The number of nodes. Add nodes by raising it. Before you lower it, move the partitions of the last nodes away and stop them: docs/install.md.
nodes: 3

image:
  # Where you have pushed the image of the release.
  repository: chronik
  # The chart's appVersion, unless you set it.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Settings of the server, by the names of its flags: num-partitions: 6
# The chart itself sets node-id, data-dir, peers, raft-addr and advertised-raft-addr. With tls it
# sets certs-dir, and puts ssl:// before a kafka-addr without a protocol.
# schema-registry-addr: 0.0.0.0:8081 turns the schema registry on, at port 8081 of the Service.
settings: {}

# Broker configs, by Kafka's names: log.retention.hours: 7d
kafkaConfig: {}

# The domain of the Kubernetes cluster. Nodes and clients know each node by its name in it.
clusterDomain: cluster.local

tls:
  # A secret with ca.crt, and node-1.crt and node-1.key for node 1, and so on. With it, every connection is encrypted and needs a
  # certificate. client.crt and client.key in it let pods ask their cluster whether it is in sync; if you give
  # permissions, that client is a super user. Each pod sees its own key only. So it does not notice when you change the secret: run
  # kubectl rollout restart afterwards.
  secretName: ""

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

# How many nodes Kubernetes may stop at a time when it empties machines.
podDisruptionBudget:
  maxUnavailable: 1

# soft prefers a machine of its own for each node, hard insists on it. Either spreads the nodes over zones, and Kubernetes 1.35 and later tell them
# their zone, so that replicas are spread over zones as well.
antiAffinity: soft

# Lets only the nodes of this release reach the port for nodes. clients and monitoring list the programs that may reach the ports for Kafka clients and for
# metrics, as in a NetworkPolicy ("from"); if they are empty, all programs may.
networkPolicy:
  enabled: true
  clients: []
  monitoring: []
  # More rules, as in a NetworkPolicy ("ingress"). A service mesh needs one for its own port, such as
  # 15008 for Istio's ambient mode or 4143 for Linkerd: [{ports: [{port: 15008}]}]
  # The mesh's policies then decide which programs reach the ports behind it.
  extraIngress: []

# Adds a PodMonitor for the Prometheus operator. Without tls, that opens the metrics to every program that reaches the pods.
podMonitor:
  enabled: false
  labels: {}
  # With tls, Prometheus gets a token that reads the metrics and nothing else. The chart makes one,
  # unless you name a secret whose key "token" has 20 characters or more. Name one if you deploy with
  # helm template or Argo CD, which would make a new token each time.
  tokenSecretName: ""

# Seconds that a node may take to stop. It needs 10 at most.
terminationGracePeriodSeconds: 30

# A secret with the files of --links-dir: NAME.properties for each link, and its certificates.
linksSecretName: ""

# More environment variables, as in a pod. A variable overrides the same setting in `settings`.
extraEnv: []

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
