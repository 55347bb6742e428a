{{- /* A tool that only renders the chart may apply a hook like any other object, and it sees no cluster. */}}
{{- if lookup "v1" "Namespace" "" "kube-system" }}
# The seat hands its tickets over and deletes their pods, while it still may and while the node pods can take their volumes back.
apiVersion: batch/v1
kind: Job
metadata:
  name: sitegate-uninstall
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sitegate.labels" "uninstall" | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "sitegate.labels" "uninstall" | nindent 8 }}
    spec:
      serviceAccountName: sitegate-controller
      automountServiceAccountToken: true
      restartPolicy: Never
      hostNetwork: {{ not .Values.seat.service.type }}
      {{- include "sitegate.placement" .Values.seat | nindent 6 }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      containers:
        - name: retire
          command: [/usr/sbin/sitegate-controller, retire]
          {{- include "sitegate.container" . | nindent 10 }}
          securityContext: {{- include "sitegate.confined" list | nindent 12 }}
{{- end }}
