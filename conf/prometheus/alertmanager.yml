# A minimal /etc/prometheus/alertmanager.yml: posts sitegate's alerts to a webhook, one message for each formation and severity.

route:
  receiver: on-call
  group_by: [formation, severity]
  group_wait: 10s
  group_interval: 30s
  repeat_interval: 4h

receivers:
  - name: on-call
    # Replace this with your pager, mail or chat integration.
    webhook_configs:
      - url: http://127.0.0.1:5001/
