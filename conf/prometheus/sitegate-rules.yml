# Alerts for sitegate. `runbook` names a section of the manual, which the packages install in /usr/share/doc/sitegate.

groups:
  - name: sitegate
    interval: 10s
    rules:
      # Every member reports the formation's problems. The highest count gives one alert for each formation and kind of problem.
      - record: formation:sitegate_problem:max
        expr: >
          max by (formation, id, severity) (
            sitegate_problem * on (job, instance) group_left (formation) max by (job, instance, formation) (sitegate_info)
          )

      # Members have already waited out short interruptions, so this alert has no delay.
      - alert: SitegateCritical
        expr: formation:sitegate_problem:max{severity="critical"} > 0
        annotations: &problem
          summary: "Formation {{ $labels.formation }}: {{ $labels.id }}"
          description: "Problems of this kind: {{ $value }}. Run `sitegate status` on any member for details."
          runbook: "docs/runbooks.md#{{ $labels.id }}"

      # The delay covers the restart or reboot of one member.
      - alert: SitegateWarning
        expr: formation:sitegate_problem:max{severity="warning"} > 0
        for: 5m
        annotations: *problem

      # A failover can be over before anyone looks at the problems.
      - alert: SitegateFailover
        expr: >
          max by (formation) (
            increase(sitegate_failovers_total[10m]) * on (job, instance) group_left (formation) max by (job, instance, formation) (sitegate_info)
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: "Formation {{ $labels.formation }}: a ticket failed over in the last 10 minutes"
          description: "Run `sitegate history` on any member for the cause and the downtime."
          runbook: "docs/runbooks.md#holder-unreachable"

      - alert: SitegateMemberNotScraped
        expr: up{job=~"sitegate.*"} == 0 and on (job) max by (job) (up{job=~"sitegate.*"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape the sitegate member at {{ $labels.instance }}"
          description: "The member is down, or a certificate was rejected. The Targets page of Prometheus shows the error."
          runbook: "docs/monitoring.md#a-scrape-fails"

      - alert: SitegateFormationNotScraped
        expr: max by (job) (up{job=~"sitegate.*"}) == 0 or absent(up{job=~"sitegate.*"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape any member of a sitegate formation"
          description: "No other alert can fire. All members are down, the viewer certificate has expired, or the job is missing."
          runbook: "docs/monitoring.md#a-scrape-fails"
