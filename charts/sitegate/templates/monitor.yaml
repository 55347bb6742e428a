{{- if (.Values.podMonitor).enabled }}
{{- $secret := .Values.podMonitor.secretName }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: sitegate
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sitegate.labels" "monitor" | nindent 4 }}
    {{- include "sitegate.pairs" .Values.podMonitor.labels | indent 4 }}
spec:
  selector:
    matchLabels: {{- include "sitegate.labels" "seat" | nindent 6 }}
  podMetricsEndpoints:
    - port: members
      scheme: https
      # The alerts of docs/monitoring.md look for this job.
      relabelings: [{targetLabel: job, replacement: sitegate}]
      tlsConfig:
        serverName: sitegate.invalid
        ca: {secret: {name: {{ quote $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ quote $secret }}, key: tls.crt}}
        keySecret: {name: {{ quote $secret }}, key: tls.key}
{{- end }}
