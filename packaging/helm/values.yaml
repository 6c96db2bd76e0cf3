# docs/operating/kubernetes.md explains the chart.

# The start of each object's name. The default is the release's name.
nameOverride: ""

# Build the Containerfile's target `platform`, and push it to your registry.
image:
  repository: headwater-platform
  # The default is the chart's appVersion.
  tag: ""
  # Such as sha256:0123... It wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# 1, or at least 3. The first three nodes are also controllers. Drain a node before you lower this number.
replicas: 3

maintenance:
  # Kubernetes then updates a pod only when you delete it.
  enabled: false
  # The ids of nodes that must not start. Once you delete such a pod, its container `maintenance` waits on the volume.
  # With --reuse-values, Helm ignores null here. Empty the list with --set-json 'maintenance.stopped=[]'.
  stopped: []

# Services to leave out: registry, connect, sql, rest, console.
without: []

# Runs the services in their own pods, so that they cannot take memory or processor time from the brokers.
separateServices:
  enabled: false
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 512Mi}

# More lines for each node's file, such as `log.retention.hours: 72` or `console.read.only: true`.
# A misspelt broker setting stops the rollout at the first pod. Values can refer to extraEnv as ${env:NAME}, or to
# extraVolumes as ${dir:PATH:FILE}. Connectors need their own `connect.config.providers`.
config:
  sasl.enabled.mechanisms: SCRAM-SHA-512
  connections.max.reauth.ms: 3600000

# The first user. Only the cluster's first start reads the password. Change it later with `headwater user set`.
admin:
  user: admin
  # A secret with the key `password`, without spaces, commas and semicolons. By default the chart generates one.
  secret: ""

# A secret with the key `keys`, such as the output of `openssl rand -hex 32`. With it, a login at the console works on
# every pod. The chart generates one unless admin.secret is set.
sessionSecret: ""

# More principals that ACLs do not restrict, such as User:ops.
superUsers: []

# A Job applies these after each install and upgrade, except in maintenance. It deletes nothing.
provisioning:
  # Only a new topic gets `partitions` and `replicationFactor`. Existing topics get `config` too.
  #   - {name: orders, partitions: 12, replicationFactor: 3, config: {retention.ms: 86400000}}
  topics: []
  # Each secret has the key `password`.
  #   - {name: shop, secret: shop-login}
  users: []
  # As for `headwater acl add`. `hosts: [10.0.0.0/8]` limits an ACL to some addresses or subnets.
  #   - {principal: "User:shop", operations: [read, write], type: topic, name: orders, prefix: false, deny: false}
  acls: []

tls:
  # A secret with the nodes' certificate, and their authority as `ca.crt`. By default the chart generates both.
  # To create it from files, where node.pem holds the key and the certificate:
  #   kubectl create secret generic kafka-nodes --from-file=ca.crt=ca.pem --from-file=tls-combined.pem=node.pem
  # If you switch to another authority, delete all pods at once, because old and new pods reject each other.
  secret: ""
  # The subject of the certificate in that secret. It is a super user.
  subject: CN=node
  # true: that secret has the key and the certificate in `tls-combined.pem`, and nodes reload it when it changes.
  # false: it has `tls.key` and `tls.crt`, and each renewal needs `kubectl rollout restart`.
  combined: true
  # More host names or IPv4 addresses for a generated certificate.
  extraHosts: []

# A listener on port 9096 for Kafka clients that log in with a certificate.
mtls:
  # A secret with the clients' authority as `ca.crt`. Empty turns the listener off.
  # A certificate's subject is its principal, so this authority must never sign the subject of a super user by mistake.
  caSecret: ""

# With a domain such as cluster.local, clients get full host names. Those without the pods' DNS search path need them.
clusterDomain: ""

# Kubernetes cannot change these after the installation.
storage:
  size: 100Gi
  # The default is the cluster's default class.
  className: ""

# A memory limit would also bound the page cache.
resources:
  requests: {cpu: 500m, memory: 1Gi}

# preferred: each pod gets its own machine if possible.
# machines:  each pod must have its own machine.
# zones:     the pods must also spread over zones, and the zone is the broker's rack. Needs Kubernetes 1.35, or `racks`.
spread: preferred

# The rack of each node, in the order of the pods. It does not place the pods, so name the zones of their volumes.
racks: []

# Set it if the pods' first address is IPv6. The probes, metrics and services then listen on both IPv6 and IPv4.
ipv6: false

# Access for Kafka clients outside Kubernetes, through one Service for each node. Point the hosts below at the Services
# NAME-0-external, NAME-1-external and so on. With a NodePort, a host can be any Kubernetes node.
# If you supply the certificate, it must include these hosts.
external:
  # NodePort or LoadBalancer. Empty turns it off.
  type: ""
  # The address that clients use for each node, in the order of the pods. A NodePort needs the port; otherwise it is 9095.
  #   - {host: kafka-0.example, port: 30092, annotations: {}}
  nodes: []
  # For all of these Services.
  annotations: {}

# Restricts connections to the pods. Only the release's pods then reach the controllers' and the brokers' internal ports.
# The lists have the form of a NetworkPolicy's `from`. The port of `external` stays open to all.
networkPolicy:
  enabled: true
  # The peers that may connect to Kafka and the services, which demand a login. Empty admits all.
  clients: []
  # The peers that may connect to port 9404 and the services, such as Prometheus. Empty admits none.
  metrics: []

# Prometheus must be among networkPolicy.metrics.
metrics:
  # Adds the prometheus.io annotations for the brokers' metrics to the pods.
  annotations: true
  # Needs the Prometheus operator.
  serviceMonitor:
    enabled: false
    labels: {}
    # A secret with the `username` and `password` of a Kafka user. With it, Prometheus also scrapes the services.
    loginSecret: ""

# On OpenShift, set fsGroup to null. With many files, `fsGroupChangePolicy: OnRootMismatch` shortens a pod's start,
# but a new runAsUser then cannot write the existing files.
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 10001
  seccompProfile: {type: RuntimeDefault}

# These go into the pods as they are. For example, Azure's workload identity needs a label.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# Sidecars, also for the pods of separate services. They can mount extraVolumes, and the volume `data`.
extraContainers: []
