# promtool test rules tests/kubernetes_alerts.yml
rule_files: [../charts/sitegate/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'kube_daemonset_status_number_unavailable{daemonset="sitegate-node"}', values: 0 1 0 0 2 2 2}
      - {series: 'kube_daemonset_status_number_unavailable{daemonset="other"}', values: 1x6}
      - {series: 'kube_pod_container_status_restarts_total{pod="sitegate-node-a", container="node"}', values: 3 3 3 3 4 4 4}
      - {series: 'kube_statefulset_status_replicas_ready{statefulset="sitegate"}', values: 1 0 1 1 0 0 0}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="SitegateNodePodMissing"}', value: 1}
          - {labels: '{alertname="SitegateNodePodRestarts"}', value: 1}
          - {labels: '{alertname="SitegateSeatDown"}', value: 1}
