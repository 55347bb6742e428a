# promtool test rules sitegate-rules.test.yml

rule_files:
  - sitegate-rules.yml
evaluation_interval: 10s

tests:
  - name: a critical problem alerts at once, once for each formation, and resolves
    interval: 1m
    input_series:
      - { series: 'sitegate_info{job="sitegate", instance="lyon:9929", formation="acme", member="lyon"}', values: 1x5 }
      - { series: 'sitegate_info{job="sitegate", instance="tiebreak:9929", formation="acme", member="tiebreak"}', values: 1x5 }
      - { series: 'sitegate_info{job="sitegate-shop", instance="tiebreak:9930", formation="shop", member="tiebreak"}', values: 1x5 }
      - { series: 'sitegate_problem{job="sitegate", instance="lyon:9929", id="service-down", severity="critical"}', values: 0 2 2 0 }
      - { series: 'sitegate_problem{job="sitegate", instance="tiebreak:9929", id="service-down", severity="critical"}', values: 0 1 2 0 }
      - { series: 'sitegate_problem{job="sitegate-shop", instance="tiebreak:9930", id="service-down", severity="critical"}', values: 0x3 }
    alert_rule_test:
      - { eval_time: 50s, alertname: SitegateCritical }
      - eval_time: 1m
        alertname: SitegateCritical
        exp_alerts:
          - exp_labels: { formation: acme, id: service-down, severity: critical }
            exp_annotations:
              summary: "Formation acme: service-down"
              description: "Problems of this kind: 2. Run `sitegate status` on any member for details."
              runbook: docs/runbooks.md#service-down
      - { eval_time: 3m, alertname: SitegateCritical }

  - name: a warning alerts only if it lasts
    interval: 1m
    input_series:
      - { series: 'sitegate_info{job="sitegate", instance="lyon:9929", formation="acme"}', values: 1x12 }
      - { series: 'sitegate_problem{job="sitegate", instance="lyon:9929", id="quorum-at-risk", severity="warning"}', values: 1x3 0 1x7 }
    alert_rule_test:
      - { eval_time: 9m, alertname: SitegateWarning }
      - { eval_time: 10m, alertname: SitegateCritical }
      - eval_time: 10m
        alertname: SitegateWarning
        exp_alerts:
          - exp_labels: { formation: acme, id: quorum-at-risk, severity: warning }
            exp_annotations:
              summary: "Formation acme: quorum-at-risk"
              description: "Problems of this kind: 1. Run `sitegate status` on any member for details."
              runbook: docs/runbooks.md#quorum-at-risk

  - name: a failover alerts for ten minutes, and a restart is no failover
    interval: 1m
    input_series:
      - { series: 'sitegate_info{job="sitegate", instance="lyon:9929", formation="acme"}', values: 1x20 }
      - { series: 'sitegate_failovers_total{job="sitegate", instance="lyon:9929"}', values: 3 3 0 0 1x16 }
    alert_rule_test:
      - { eval_time: 3m, alertname: SitegateFailover }
      - eval_time: 4m
        alertname: SitegateFailover
        exp_alerts:
          - exp_labels: { formation: acme, severity: warning }
            exp_annotations:
              summary: "Formation acme: a ticket failed over in the last 10 minutes"
              description: Run `sitegate history` on any member for the cause and the downtime.
              runbook: docs/runbooks.md#holder-unreachable
      - { eval_time: 15m, alertname: SitegateFailover }

  - name: first one member cannot be scraped, then none
    interval: 1m
    input_series:
      - { series: 'up{job="sitegate", instance="paris:9929"}', values: 0x10 }
      - { series: 'up{job="sitegate", instance="lyon:9929"}', values: 1x6 0x3 }
      - { series: 'up{job="node", instance="paris:9100"}', values: 0x10 }
    alert_rule_test:
      - { eval_time: 4m, alertname: SitegateMemberNotScraped }
      - { eval_time: 6m, alertname: SitegateFormationNotScraped }
      - eval_time: 6m
        alertname: SitegateMemberNotScraped
        exp_alerts:
          - exp_labels: { job: sitegate, instance: "paris:9929", severity: warning }
            exp_annotations:
              summary: Prometheus cannot scrape the sitegate member at paris:9929
              description: The member is down, or a certificate was rejected. The Targets page of Prometheus shows the error.
              runbook: docs/monitoring.md#a-scrape-fails
      - { eval_time: 9m, alertname: SitegateMemberNotScraped }
      - eval_time: 9m
        alertname: SitegateFormationNotScraped
        exp_alerts:
          - exp_labels: { job: sitegate, severity: critical }
            exp_annotations: &blind
              summary: Prometheus cannot scrape any member of a sitegate formation
              description: No other alert can fire. All members are down, the viewer certificate has expired, or the job is missing.
              runbook: docs/monitoring.md#a-scrape-fails

  - name: the scrape job is missing
    interval: 1m
    input_series:
      - { series: 'up{job="node", instance="paris:9100"}', values: 1x3 }
    alert_rule_test:
      - eval_time: 2m
        alertname: SitegateFormationNotScraped
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: *blind
