apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sitegate-pods
  labels: {{- include "sitegate.labels" "policy" | nindent 4 }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [pods, pods/ephemeralcontainers]}
  variables:
    - name: label
      expression: object.metadata.?labels['sitegate.internal/ticket']
    - name: volumes
      expression: object.spec.?volumes.orValue([]).filter(it, it.?csi.driver.orValue('') == 'ticket.sitegate.internal')
    - name: tickets
      expression: {{ merge (dict "sitegate-canary" (list .Release.Namespace)) (.Values.generated.tickets | default dict) | toJson | quote }}
    - name: isNew
      expression: variables.label.hasValue() && request.operation == 'CREATE'
    - name: containers
      expression: >-
        [object.spec.containers, object.spec.?initContainers.orValue([]), object.spec.?ephemeralContainers.orValue([])]
  validations:
    - message: a pod with a ticket volume needs the label sitegate.internal/ticket
      expression: variables.label.hasValue() || size(variables.volumes) == 0
    - message: a pod with the label sitegate.internal/ticket needs the scheduling gate of the same name
      expression: >-
        !variables.label.hasValue() || request.operation != 'CREATE'
        || object.spec.?schedulingGates.orValue([]).exists(it, it.name == 'sitegate.internal/ticket')
    - message: a pod with the label sitegate.internal/ticket needs one ticket volume for that ticket, with readOnly true
      expression: >-
        !variables.label.hasValue() || size(variables.volumes) == 1 && variables.volumes.all(it,
        it.csi.?readOnly.orValue(false) && it.csi.?volumeAttributes['ticket'].orValue('') == variables.label.value())
    # These would wait for ever.
    - message: a pod with the scheduling gate sitegate.internal/ticket needs the label of the same name
      expression: >-
        variables.label.hasValue() || request.operation != 'CREATE'
        || !object.spec.?schedulingGates.orValue([]).exists(it, it.name == 'sitegate.internal/ticket')
    - messageExpression: "'this cluster has no ticket ' + variables.label.value() + ' for the namespace ' + request.namespace"
      expression: >-
        !variables.isNew || variables.label.value() in variables.tickets && request.namespace in variables.tickets[variables.label.value()]
    # Only `sitegate fence test --kubernetes` shows whether the fence reaches the containers of a runtime.
    - message: a pod with a ticket may use only the default runtime, or one in the chart's runtimeClasses
      expression: >-
        !variables.isNew || object.spec.?runtimeClassName.orValue('') in {{ prepend (.Values.runtimeClasses | default list) "" | toJson }}
    # A container without the mount would be killed, and kubelet would start it again. So would one with a subPath, which is a mount of its own.
    - message: every container must mount the ticket volume, and without a subPath
      expression: >-
        variables.volumes.all(volume, variables.containers.all(kind, kind.all(container,
        container.?volumeMounts.orValue([]).exists(it, it.name == volume.name && !has(it.subPath) && !has(it.subPathExpr)))))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sitegate-controller
  labels: {{- include "sitegate.labels" "policy" | nindent 4 }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE, DELETE], resources: [pods]}
  matchConditions:
    - name: controller
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:sitegate-controller'
  validations:
    - message: sitegate's controller may touch only pods that name a ticket
      expression: "'sitegate.internal/ticket' in oldObject.metadata.?labels.orValue({})"
    - message: sitegate's controller may change neither labels nor containers
      expression: >-
        request.operation == 'DELETE' || [object.metadata.labels == oldObject.metadata.labels,
        object.spec.containers == oldObject.spec.containers,
        object.spec.?initContainers.orValue([]) == oldObject.spec.?initContainers.orValue([])].all(same, same)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sitegate-jobs
  labels: {{- include "sitegate.labels" "policy" | nindent 4 }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [batch], apiVersions: [v1], operations: [DELETE], resources: [jobs]}
  matchConditions:
    - name: controller
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:sitegate-controller'
  validations:
    - message: sitegate's controller may delete only Jobs whose pods name a ticket
      expression: "'sitegate.internal/ticket' in oldObject.spec.template.metadata.?labels.orValue({})"
{{- range list "sitegate-pods" "sitegate-controller" "sitegate-jobs" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ . }}
  labels: {{- include "sitegate.labels" "policy" | nindent 4 }}
spec:
  policyName: {{ . }}
  validationActions: [Deny]
{{- end }}
