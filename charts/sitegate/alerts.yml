# What only the cluster can see, from kube-state-metrics. The members' own problems have their rules in conf/prometheus/.
groups:
  - name: sitegate-kubernetes
    rules:
      - alert: SitegateNodePodMissing
        expr: kube_daemonset_status_number_unavailable{daemonset="sitegate-node"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nodes without a working node pod: {{ $value }}. Pods with a ticket cannot start there."
      - alert: SitegateNodePodRestarts
        expr: increase(kube_pod_container_status_restarts_total{pod=~"sitegate-node-.*", container="node"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} was restarted by kubelet. Meanwhile, only a watchdog kept its node's deadlines."
      - alert: SitegateSeatDown
        expr: kube_statefulset_status_replicas_ready{statefulset="sitegate"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The seat or its controller is down. This cluster cannot take a ticket."
