# The image that you built from packaging/Containerfile, with its tag. Required. Write REPOSITORY:TAG, or a
# section with repository and optionally registry, tag, digest and pullPolicy. The tag defaults to appVersion.
# image: example.com/stela:0.9.0
imagePullPolicy: ""
imagePullSecrets: []

# The objects are called RELEASE-stela. These replace "stela" or the whole name. An upgrade cannot change the name.
nameOverride: ""
fullnameOverride: ""

# From 3 to 9. The cluster adds and removes nodes to match. 0 stops it and removes none.
replicas: 3

# Keeps the feature level from rising above this one, so that an upgrade can be rolled back. 0: no limit.
# holdFeatureLevel: 10

# An upgrade drops the backup, its retention, the tier or a broker config only if it is listed here.
unset: []

# Each pod's volume. An upgrade alone cannot change these; docs/kubernetes.md says how to grow the volumes.
storage:
  size: 20Gi
  className: ""

# An upgrade cannot change these.
security:
  # Requires TLS and a login. Without them, every client has full access.
  enabled: true
  # A TLS Secret with a CA for this cluster alone. By default, 'helm install' creates one.
  caSecret: ""

# A continuous backup, to either a bucket or a volume.
backup:
  # s3://BUCKET/PREFIX
  location: ""
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # An existing claim with the access mode ReadWriteMany.
  claim: ""
  # How far back a restore can go, such as 30d. The default is 7d.
  retention: ""

# Where tiered topics keep their old records: either a bucket or a volume.
tier:
  # s3://BUCKET/PREFIX
  location: ""
  # As for the backup. A node has one set of credentials, so the two cannot name different Secrets.
  credentialsSecret: ""
  # An existing claim with the access mode ReadWriteMany.
  claim: ""

# With a domain, each pod gets a load balancer and advertises POD.DOMAIN:9094 to outside clients.
external:
  domain: ""
  annotations: {}
  sourceRanges: []

# Gives each node a label of its machine as broker.rack, so that consumers can read within their zone. This
# adds a ClusterRole that lets the pods read Kubernetes' nodes.
rack:
  enabled: false
  topologyKey: topology.kubernetes.io/zone

# Further names for the certificates and for HTTP requests, such as a proxy's.
extraHosts: []
# Broker configs, such as num.partitions: 6
config: {}
# Further flags of 'stela serve', such as --log-format=json
extraArgs: []

# Additions to the node's container and to its pod, written as in a Pod's manifest.
extraEnv: []
extraEnvFrom: []
extraVolumeMounts: []
extraVolumes: []
initContainers: []
extraContainers: []

resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# DoNotSchedule or ScheduleAnyway, if the pods cannot be spread evenly. With DoNotSchedule, the pods need
# three machines, and a pod waits for a third one instead of sharing a machine.
spread:
  zones: ScheduleAnyway
  machines: DoNotSchedule
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
# Labels for all objects, and for the pods alone.
commonLabels: {}
podLabels: {}
podAnnotations: {}
serviceAnnotations: {}
serviceAccountAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# How long a terminating pod may keep serving while the cluster would have no majority without it.
terminationGracePeriodSeconds: 3600
clusterDomain: cluster.local
