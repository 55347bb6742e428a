{{/* The labels of a component. */}}
{{- define "sitegate.labels" -}}
app.kubernetes.io/name: sitegate
app.kubernetes.io/component: {{ . }}
{{- end }}

{{/* What every container has. Root without capabilities owns the directories on the node. */}}
{{- define "sitegate.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- define "sitegate.confined" -}}
readOnlyRootFilesystem: true
allowPrivilegeEscalation: false
seccompProfile: {type: RuntimeDefault}
capabilities: {drop: [ALL], add: {{ toJson . }}}
{{- end }}

{{/* A Secret with files for /etc/sitegate. Its keys cannot hold a slash. */}}
{{- define "sitegate.secret" -}}
apiVersion: v1
kind: Secret
metadata:
  name: sitegate-{{ .component }}
  namespace: {{ .namespace }}
  labels: {{- include "sitegate.labels" .component | nindent 4 }}
data:
  {{- range $path, $text := .files }}
  {{- if not (and $.existing (hasSuffix ".key" $path)) }}
  {{ replace "/" "_" $path | quote }}: {{ b64enc $text | quote }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* The volume for that Secret. The daemons refuse a key that others can read. */}}
{{- define "sitegate.config" -}}
name: config
projected:
  defaultMode: 0400
  sources:
    - secret:
        name: sitegate-{{ .component }}
        items:
          {{- range $path, $_ := .files }}
          {{- if not (and $.existing (hasSuffix ".key" $path)) }}
          - {key: {{ replace "/" "_" $path | quote }}, path: {{ quote $path }}}
          {{- end }}
          {{- end }}
    {{- with .existing }}
    - secret:
        name: {{ quote . }}
        items: [{key: {{ $.component }}.key, path: {{ printf "pki/%s.key" $.site | quote }}}]
    {{- end }}
{{- end }}

{{/* Where and how a pod runs, from the values of `seat` or `node`. */}}
{{- define "sitegate.placement" -}}
priorityClassName: {{ .priorityClassName | default "" | quote }}
nodeSelector: {{ toJson .nodeSelector }}
affinity: {{ .affinity | default dict | toJson }}
tolerations: {{ .tolerations | default list | toJson }}
securityContext: {{ .podSecurityContext | default dict | toJson }}
{{- end }}

{{/* Each key and value of a map on a line. */}}
{{- define "sitegate.pairs" -}}
{{- range $key, $value := . }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end }}
