# `sitegate create` and `sitegate bundle` write `generated` to SITE.values.yaml. See docs/kubernetes.md.
generated: {}
# A Secret with the private keys, as seat.key and node.key. Those in `generated` are then not needed.
existingSecret: ""

# Gated pods may use these beside the default runtime. Run `sitegate fence test --kubernetes` after you add one.
runtimeClasses: []

image:
  repository: localhost/sitegate
  # The default is the chart's appVersion. Put a number in quotes.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

seat:
  # The seat listens on its node's own addresses, so this selects the node that has the site's address.
  nodeSelector:
    sitegate.internal/seat: "true"
  affinity: {}
  tolerations: []
  priorityClassName: system-cluster-critical
  podLabels: {}
  podAnnotations: {}
  podSecurityContext: {}
  # With a Service of this type, such as LoadBalancer, the seat uses the pod network instead, and the site's address is the Service's.
  service:
    type: ""
    port: 9929
    annotations: {}
  storage:
    # The default is the cluster's default class.
    className: ""
    size: 1Gi
  # Whether an empty volume gets a new member's store. The default is: only the first one of an installation.
  init: null
  # The default keeps what the StatefulSet has, and is Parallel for a new one. With OrderedReady, a bad upgrade does not roll back.
  podManagementPolicy: ""
  resources:
    requests: {cpu: 50m, memory: 64Mi}

node:
  # The nodes that may run pods with a ticket.
  nodeSelector:
    kubernetes.io/os: linux
  affinity: {}
  tolerations:
    - operator: Exists
  priorityClassName: system-node-critical
  podLabels: {}
  podAnnotations: {}
  podSecurityContext: {}
  kubeletDir: /var/lib/kubelet
  # No limits: a node pod that is throttled or killed fences late.
  resources:
    requests: {cpu: 50m, memory: 64Mi}

controller:
  # Takes a silent node for dead once its Node is deleted. If its machine still runs, a confirmed ticket can then run at two sites.
  attestDeletedNodes: false
  resources:
    requests: {cpu: 10m, memory: 48Mi}

# For the Prometheus Operator: a PrometheusRule on the metrics of kube-state-metrics, and a PodMonitor for the seat.
prometheusRule:
  enabled: false
  labels: {}
podMonitor:
  enabled: false
  labels: {}
  # A Secret with a viewer's certificate, as ca.crt, tls.crt and tls.key.
  secretName: sitegate-viewer
