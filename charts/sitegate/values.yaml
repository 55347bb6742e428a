# `sitegate create` and `sitegate bundle` write `generated` to SITE.values.yaml. See docs/kubernetes.md.
generated: {}

image:
  repository: localhost/sitegate
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

seat:
  # The seat listens on its node's own addresses, so this selects the node that has the site's address.
  nodeSelector:
    sitegate.internal/seat: "true"
  tolerations: []
  # With a Service of this type, such as LoadBalancer, the seat uses the pod network instead, and the site's address is the Service's.
  service:
    type: ""
    port: 9929
    annotations: {}
  storage:
    # The default is the cluster's default class.
    className: ""
    size: 1Gi
  # Whether an empty volume gets a new member's store. The default is: only until the first `helm upgrade`.
  # Tools that only render the chart must set it, and set it to false once the seat runs.
  init: null
  resources:
    requests: {cpu: 50m, memory: 64Mi}

node:
  # The nodes that may run pods with a ticket.
  nodeSelector:
    kubernetes.io/os: linux
  kubeletDir: /var/lib/kubelet
  # No limits: a node pod that is throttled or killed fences late.
  resources:
    requests: {cpu: 50m, memory: 64Mi}

controller:
  resources:
    requests: {cpu: 10m, memory: 48Mi}

# A PrometheusRule for the Prometheus Operator, on the metrics of kube-state-metrics.
prometheusRule:
  enabled: false
  labels: {}
