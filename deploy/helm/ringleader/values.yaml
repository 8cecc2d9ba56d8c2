image:
  # No image is published. Build the Dockerfile and push it to a registry of yours.
  repository: ringleader
  # Empty means the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of nodes. Drain a node before you lower it.
replicas: 3
# The replicas of each group. At most `replicas`. After the installation, `ringleader settings` changes it.
copies: 3
# When the Job that founds the cluster runs: install, always (also at each upgrade) or never.
init: install
# Further settings of the nodes, as TOML. Routers get those among them that a router has too, except `cache_bytes`.
config: ""

storage:
  size: 20Gi
  # Empty means the default class.
  className: ""

backups:
  # s3://BUCKET/PREFIX. Without it, backups and point-in-time recovery are off.
  archive: ""
  # The buckets that exports and imports may name: s3://NAME or NAME=s3://BUCKET/PREFIX.
  buckets: []
  # The URL of an S3-compatible service. Empty means AWS.
  s3Endpoint: ""
  s3Region: ""
  # A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Restart the nodes after you change it.
  existingSecret: ""

auth:
  # A Secret with the keys `peer.secret` and `credentials`. Without one, the chart generates it.
  existingSecret: ""
  # Whether that Secret also has the key `access.secret`, from which the keys of users are derived.
  hasAccessSecret: false

encryption:
  # A Secret with the key `master.key`, which holds the master key. With it, the nodes encrypt their data.
  existingSecret: ""

tls:
  # Encrypts the API. The links between nodes are encrypted either way. Choose it before the installation.
  enabled: false
  # A Secret with the keys `tls.crt`, `tls.key` and `ca.crt`. Without one, the chart generates it.
  existingSecret: ""

zones:
  # Where a pod reads topology.kubernetes.io/zone:
  #   pod   from its own labels, to which Kubernetes 1.35 and later copy it
  #   node  from its Kubernetes node; the chart creates a ClusterRole that may get nodes
  #   auto  `pod` from Kubernetes 1.35 on, else `node`
  #   none  nowhere
  source: auto
  # DoNotSchedule enforces an even spread, and needs the label on the Kubernetes nodes.
  whenUnsatisfiable: ScheduleAnyway

# Whether pods must be on different Kubernetes nodes (required), or should be (preferred).
antiAffinity: required

routers:
  # With any, the client Service leads to the routers instead of the nodes.
  replicas: 0
  # Further settings of the routers, as TOML, such as `cache_bytes`. They replace those of the nodes.
  config: ""
  resources:
    requests: {cpu: 500m, memory: 256Mi}

service:
  type: ClusterIP
  port: 8000
  annotations: {}

resources:
  requests: {cpu: "1", memory: 1Gi}
# Use "[::]" in an IPv6 cluster.
listenHost: 0.0.0.0
clusterDomain: cluster.local
# For the pods and containers of nodes and routers, such as a Secret that `config` names a file of.
extraVolumes: []
extraVolumeMounts: []
extraEnv: []
podAnnotations: {}
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
