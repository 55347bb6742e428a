{{- $generated := .Values.generated }}
{{- $seat := .Values.seat }}
{{- $config := dict "component" "seat" "namespace" .Release.Namespace "files" $generated.seatFiles "site" $generated.site "existing" .Values.existingSecret }}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace "sitegate" }}
{{- $attests := .Values.controller.attestDeletedNodes }}
{{- define "sitegate.daemon" }}
{{- include "sitegate.container" . }}
securityContext: {{- include "sitegate.confined" list | nindent 2 }}
resources: {{ toJson .Values.seat.resources }}
volumeMounts:
  - {name: config, mountPath: /etc/sitegate, readOnly: true}
  - {name: state, mountPath: /var/lib}
  - {name: run, mountPath: /run/sitegate}
  - {name: run-fenced, mountPath: /run/sitegate-fenced}
  - {name: ready, mountPath: /run/sitegate-controller, readOnly: true}
  - {name: had-store, mountPath: /etc/sitegate-had-store, readOnly: true}
{{- end }}
{{- include "sitegate.secret" $config }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: sitegate-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
data:
  tickets.json: {{ $generated.tickets | default dict | toJson | quote }}
  drivers.json: {{ $generated.drivers | default dict | toJson | quote }}
{{- with $seat.service.type }}
---
apiVersion: v1
kind: Service
metadata:
  name: sitegate
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
  annotations: {{ toJson $seat.service.annotations }}
spec:
  type: {{ . }}
  selector: {{- include "sitegate.labels" "seat" | nindent 4 }}
  # A member is needed most when something is wrong with its pod.
  publishNotReadyAddresses: true
  ports:
    - {name: members, port: {{ $seat.service.port }}}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sitegate
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
spec:
  # Never more: the claim has the member's identity.
  replicas: 1
  serviceName: sitegate
  # It cannot be changed.
  podManagementPolicy: {{ $seat.podManagementPolicy | default (dig "spec" "podManagementPolicy" "Parallel" $present) }}
  selector:
    matchLabels: {{- include "sitegate.labels" "seat" | nindent 6 }}
  template:
    metadata:
      labels: {{- include "sitegate.labels" "seat" | nindent 8 }}
        {{- include "sitegate.pairs" $seat.podLabels | indent 8 }}
      annotations:
        {{- include "sitegate.pairs" $seat.podAnnotations | indent 8 }}
        kubectl.kubernetes.io/default-container: sitegated
        sitegate.internal/files: {{ list $generated.seatFiles $generated.tickets $generated.drivers | toJson | sha256sum }}
    spec:
      serviceAccountName: sitegate-controller
      automountServiceAccountToken: false
      enableServiceLinks: false
      # For the handover before the seat leaves its node.
      terminationGracePeriodSeconds: 150
      hostNetwork: {{ not $seat.service.type }}
      dnsPolicy: Default
      {{- include "sitegate.placement" $seat | nindent 6 }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      {{- if kindIs "bool" $seat.init | ternary $seat.init .Release.IsInstall }}
      initContainers:
        - name: init
          command: [/usr/sbin/sitegate{{ $seat.init | default false | ternary "" "-controller" }}, init]
          {{- include "sitegate.daemon" . | nindent 10 }}
      {{- end }}
      containers:
        - name: fenced
          command: [/usr/sbin/sitegate-fenced]
          lifecycle: {preStop: {exec: {command: [/usr/sbin/sitegate-controller, await-leave]}}}
          {{- include "sitegate.daemon" . | nindent 10 }}
        - name: sitegated
          command: [/usr/sbin/sitegated]
          lifecycle: {preStop: {exec: {command: [/usr/sbin/sitegate-controller, await-leave]}}}
          {{- if (.Values.podMonitor).enabled }}
          ports: [{name: members, containerPort: {{ $seat.service.port }}}]
          {{- end }}
          {{- include "sitegate.daemon" . | nindent 10 }}
        - name: controller
          command: [/usr/sbin/sitegate-controller, run, /etc/sitegate-controller/tickets.json]
          {{- if $attests }}
          args: [--attest-deleted-nodes=/run/sitegate-fenced/fenced.sock]
          {{- end }}
          lifecycle: {preStop: {exec: {command: [/usr/sbin/sitegate-controller, leave, /etc/sitegate-controller/tickets.json]}}}
          {{- include "sitegate.container" . | nindent 10 }}
          securityContext: {{- include "sitegate.confined" list | nindent 12 }}
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts:
            - {name: tickets, mountPath: /etc/sitegate-controller, readOnly: true}
            - {name: run, mountPath: /run/sitegate, readOnly: true}
            - {name: ready, mountPath: /run/sitegate-controller}
            {{- if $attests }}
            - {name: run-fenced, mountPath: /run/sitegate-fenced, readOnly: true}
            {{- end }}
            - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - {{- include "sitegate.config" $config | nindent 10 }}
        - {name: tickets, configMap: {name: sitegate-controller}}
        - {name: had-store, configMap: {name: sitegate-had-store, optional: true}}
        - {name: ready, emptyDir: {medium: Memory}}
        # These outlive the pod and not the node, so a new pod on the same node keeps the tickets.
        - {name: run, hostPath: {path: /run/sitegate-seat/member, type: DirectoryOrCreate}}
        - {name: run-fenced, hostPath: {path: /run/sitegate-seat/fenced, type: DirectoryOrCreate}}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOncePod]
        {{- with $seat.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $seat.storage.size }}}
