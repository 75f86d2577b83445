# docs/operating/kubernetes.md explains how to install, upgrade and scale a cluster.

image:
  # Both are required, because no image is published: build one and push it to your registry.
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: [] # [{name: my-registry}]

# 1, 3 or 5. Remove nodes from the cluster before you lower it.
replicas: 3

# How long a deleted pod keeps serving while the quorum needs it. It should outlast the reboot of a machine.
# A sidecar that ignores SIGTERM delays every stop by as much.
quorumWaitSeconds: 900

# A Secret whose key cluster.secret holds the output of `rollcall secret new`. Without it the first
# install generates one. Required with `helm template` and with tools that use it, such as Argo CD.
existingSecret: ""

# A Secret of type kubernetes.io/tls with your own certificate for the client port.
tlsSecret: ""

# A Secret whose key notify holds the receivers of alerts, such as slack=https://hooks.slack.com/services/….
# Keep their URLs out of settings, which every reader of a pod can see. Set dashboard-url there.
notifySecret: ""

# Settings of every node, with the keys of docs/reference/configuration.md. A change restarts the pods.
settings:
  log-format: json

# Names by which clients reach the cluster, besides those of the chart's services and pods.
allowedHosts: []
clusterDomain: cluster.local

# The volume of each node. An empty storageClass means the default class.
# The cluster fits itself to it: 10Gi hold 1.9 GiB of leases, mail and history.
storage:
  size: 10Gi
  storageClass: ""

# Scheduled backups, on a second volume of each node. Set backup-interval and backup-keep in settings.
# Turning them on later takes manual steps.
backups:
  enabled: false
  size: 20Gi
  storageClass: ""

# The cluster fits itself to the memory limit: 1Gi holds about 500,000 leases. A CPU limit would delay heartbeats.
resources:
  requests:
    cpu: 100m
    memory: 256Mi
  limits:
    memory: 1Gi

service:
  type: ClusterIP
  annotations: {}
  extraPorts: [] # for dns-addr or consul-addr: [{name: consul, port: 8500}]

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

# What the scheduler does with a pod that it cannot place evenly: DoNotSchedule or ScheduleAnyway.
spread:
  machines: DoNotSchedule
  zones: ScheduleAnyway
  # Whether the node of a drained machine waits for a free machine, rather than share one with another node.
  #   auto:  it waits if there are three replicas. Tainted machines count as free, so with a control plane
  #          and fewer than three other machines, set false. A cluster of one machine works.
  #   true:  nodes never share a machine.
  #   false: nodes share machines when there are too few, and stay there.
  keepApart: auto

# The user of the image. Set all three to null where the platform assigns them, as OpenShift does.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532

# The pods' service account. rollcall needs none; a sidecar or a cloud's workload identity may.
serviceAccount:
  create: false
  name: "" # if it is created, the name of the StatefulSet by default
  annotations: {}
  automountToken: false

# Additions to the container of rollcall, in the form of a pod's spec. Prefer settings to variables of rollcall.
extraEnv: [] # [{name: GOMAXPROCS, value: "2"}]
extraVolumeMounts: [] # [{name: audit, mountPath: /audit}]

# Additions to the pod. Its containers may also mount the volumes data and backups.
extraVolumes: [] # [{name: audit, emptyDir: {}}]
sidecars: [] # while one is not ready, the node gets no requests from the service
initContainers: []

fullnameOverride: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
affinity: {}
tolerations: []
priorityClassName: ""
