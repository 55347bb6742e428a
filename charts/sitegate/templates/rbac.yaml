{{- define "sitegate.binding" -}}
metadata:
  name: {{ .role }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .role }}}
subjects:
  - {kind: ServiceAccount, name: sitegate-controller, namespace: {{ .own }}}
{{- end }}
{{- $own := .Release.Namespace }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: sitegate-controller
  namespace: {{ $own }}
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sitegate-tickets
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
rules:
  - {apiGroups: [sitegate.internal], resources: [tickets, tickets/status], verbs: [list, create, patch, delete]}
  - {apiGroups: [""], resources: [nodes], verbs: [get{{ if .Values.controller.attestDeletedNodes }}, list, watch{{ end }}]}
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ include "sitegate.binding" (dict "role" "sitegate-tickets" "own" $own) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sitegate-events
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "sitegate.binding" (dict "role" "sitegate-events" "namespace" "default" "own" $own) }}
---
# Bound only in the tickets' namespaces. The policy sitegate-controller narrows it to pods and Jobs that name a ticket.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sitegate-pods
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, watch, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get]}
  - {apiGroups: [apps], resources: [statefulsets, replicasets], verbs: [get]}
  - {apiGroups: [batch], resources: [cronjobs], verbs: [get]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sitegate-seat
  labels: {{- include "sitegate.labels" "seat" | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [pods], resourceNames: [sitegate-0], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [sitegate-had-store], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [sitegate], verbs: [get]}
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [sitegate], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "sitegate.binding" (dict "role" "sitegate-seat" "namespace" $own "own" $own) }}
{{- $namespaces := list }}
{{- range .Values.generated.tickets }}
{{- $namespaces = concat $namespaces . | uniq }}
{{- end }}
{{- range $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "sitegate.binding" (dict "role" "sitegate-pods" "namespace" . "own" $own) }}
{{- end }}
