{{- $api := "" }}
{{- range list "v1beta1" "v1" }}
{{- $version := printf "admissionregistration.k8s.io/%s" . }}
{{- if $.Capabilities.APIVersions.Has (printf "%s/MutatingAdmissionPolicy" $version) }}{{ $api = $version }}{{ end }}
{{- end }}
{{- with $api }}
# Gives a pod with the label whatever else it lacks.
apiVersion: {{ . }}
kind: MutatingAdmissionPolicy
metadata:
  name: sitegate-pods
  labels: {{- include "sitegate.labels" "policy" | nindent 4 }}
spec:
  matchConstraints:
    objectSelector:
      matchExpressions: [{key: sitegate.internal/ticket, operator: Exists}]
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  # Webhooks run later, and may inject containers.
  reinvocationPolicy: IfNeeded
  variables:
    - name: own
      expression: object.spec.?volumes.orValue([]).filter(it, it.?csi.driver.orValue('') == 'ticket.sitegate.internal')
    - name: volume
      expression: "size(variables.own) > 0 ? variables.own[0].name : 'sitegate-ticket'"
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >-
          Object{spec: Object.spec{
            schedulingGates: [Object.spec.schedulingGates{name: 'sitegate.internal/ticket'}],
            volumes: size(variables.own) > 0 ? [] : [Object.spec.volumes{name: variables.volume, csi: Object.spec.volumes.csi{
              driver: 'ticket.sitegate.internal', readOnly: true,
              volumeAttributes: {'ticket': object.metadata.labels['sitegate.internal/ticket']}}}]}}
    {{- range list "containers" "initContainers" }}
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >-
          Object{spec: Object.spec{ {{ . }}: object.spec.?{{ . }}.orValue([])
            .filter(it, !it.?volumeMounts.orValue([]).exists(mount, mount.name == variables.volume))
            .map(it, Object.spec.{{ . }}{name: it.name, volumeMounts: [
              Object.spec.{{ . }}.volumeMounts{name: variables.volume, mountPath: '/run/ticket', readOnly: true}]})}}
    {{- end }}
---
apiVersion: {{ . }}
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sitegate-pods
  labels: {{- include "sitegate.labels" "policy" | nindent 4 }}
spec:
  policyName: sitegate-pods
{{- end }}
