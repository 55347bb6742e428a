# Scrapes one formation. Use this file as /etc/prometheus/prometheus.yml, or merge it into yours. Paths are relative to this file.

rule_files:
  - sitegate-rules.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]

scrape_configs:
  # One job for each formation. The rules expect job names that begin with "sitegate".
  - job_name: sitegate
    scrape_interval: 10s
    scrape_timeout: 5s
    scheme: https
    # The files from `sitegate pki issue --viewer prometheus`.
    tls_config:
      ca_file: sitegate/ca.pem
      cert_file: sitegate/prometheus.pem
      key_file: sitegate/prometheus.key
    # With thousands of tickets, leave out the series of single tickets. No alert needs them.
    # params:
    #   tickets: ["false"]
    static_configs:
      # All members, with their addresses from formation.toml.
      - targets:
          - paris.example.net:9929
          - lyon.example.net:9929
          - tiebreak.example.net:9929
