image:
  # Build deploy/docker/Dockerfile and push it to your own registry. No image is published.
  repository: ''
  # Default: the chart's appVersion.
  tag: ''
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  # A Secret with the key `password`, which clients and new nodes authenticate with. Set this or `password`.
  existingSecret: ''
  password: ''

# A Secret with ca.crt, tls.crt and tls.key; encrypts the traffic between nodes with mutual TLS.
peerTlsSecret: ''
# A Secret with tls.crt and tls.key; enables TLS on the client ports.
clientTlsSecret: ''
# A Secret with ca.crt; clients must present a certificate from this CA. Requires clientTlsSecret.
clientCaSecret: ''

# The first pods, which bootstrap the cluster and which later pods join. Use 1 for a single node. Do not change it later.
bootstrapReplicas: 3

data:
  replicas: 3
  storage: 20Gi
  resources:
    requests: { cpu: '1', memory: 2Gi }

# Gateway-only nodes serve clients and store no data. They replace the data pods in the client Service.
gateway:
  replicas: 0
  storage: 1Gi
  resources:
    requests: { cpu: 500m, memory: 1Gi }

# Limits a pod's memory to its request, unless resources.limits.memory or config.max-memory is set.
limitMemory: true

rollout:
  # A Job restarts the data pods, each when `holdfast cluster can-stop` allows it. It needs a Role to evict them.
  # If false, Kubernetes restarts them, even while another pod is down, and you must delete them yourself to enter or leave maintenance.
  # With unready gateways, upgrade without --wait, which would delay the Job.
  # In Argo CD, the Job is a Sync hook: terminate a stuck sync before you sync corrected values.
  enabled: true
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 256Mi }

# Fills a new release from a backup. Has no effect once any data pod has data.
restore:
  # The backup location, such as s3://company-backups/orders.
  from: ''
  # The flags --at, --name and --cluster of `holdfast backup restore`. Default: the latest state.
  at: ''
  name: ''
  cluster: ''

# A CronJob that runs `holdfast drill restore`. Its Job fails if the newest backup does not restore.
restoreDrill:
  # For example '0 4 * * *'. Empty: no CronJob.
  schedule: ''
  # A drill that has not finished by then fails, so that the next one can start.
  deadlineHours: 12
  # With serviceMonitor.enabled, an alert fires when no drill has succeeded for this long. 0: no alert.
  alertAfterHours: 50
  # Default: config.backup-to.
  from: ''
  # The volume that holds the restored data, such as { ephemeral: { volumeClaimTemplate: ... } }. Default: an emptyDir.
  scratch: {}
  # Default: data.resources.
  resources: {}
  # Each replaces the value of the same name below, for example with read-only credentials.
  serviceAccountName: ''
  env: []
  envFrom: []

# Stops every node, but keeps the data pods and all volumes, for offline commands such as `cluster unsafe-recover`.
maintenance: false

storageClass: ''
# Gives each volume to user 1000 in an init container that runs as root. For volumes that ignore fsGroup, such as hostPath.
chownVolume: false
clusterDomain: cluster.local

ports:
  redis: 6379
  milvus: 19530
  http: 9091
  livez: 9092
  peer: 7400

service:
  type: ClusterIP
  # Select the data pods even if there are gateways.
  includeDataPods: false
  annotations: {}

# Options of `holdfast start`, as in its YAML file: for example max-memory, groups or backup-to.
config: {}
# For example, object store credentials or HOLDFAST_BACKUP_KEY from a Secret.
env: []
envFrom: []
# For example, a backup directory that all pods share.
extraVolumes: []
extraVolumeMounts: []
# They run before a restore. The node's volume is named `data`.
initContainers: []

# A pod leaves the Service after 4 to 6 s without readiness, restarts after a stall of 30 to 40 s, and has 10 minutes to start.
# Elections do not wait for probes, so a shorter liveness period only risks needless restarts.
probes:
  startup: { periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 300 }
  liveness: { periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 3, terminationGracePeriodSeconds: 2 }
  readiness: { periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 2 }

drain:
  # A terminating pod serves for this long, while Services stop routing to it.
  delaySeconds: 5
  # Then it has this long to transfer leadership and finish its requests; at most 60.
  timeoutSeconds: 10

# `required` keeps two pods of a kind off the same host; `preferred` allows it when hosts are scarce.
antiAffinity: required
nodeSelector: {}
tolerations: []
podAnnotations: {}
serviceAccountName: ''

serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # With clientTlsSecret: the ca, serverName and any client certificate, as the Prometheus Operator defines them.
  tlsConfig: {}

istio:
  enabled: false
  connectionPool:
    tcp: { maxConnections: 10000, connectTimeout: 1s }
    # REST (HTTP/1.1) shares the Milvus port with gRPC (HTTP/2).
    http: { useClientProtocol: true }
  outlierDetection:
    consecutive5xxErrors: 3
    interval: 1s
    baseEjectionTime: 30s
    maxEjectionPercent: 50
