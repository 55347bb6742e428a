{{- if .Values.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: sitegate
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "sitegate.labels" "alerts" | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec: {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
