{{- $generated := .Values.generated }}
{{- $_ := required "pass the SITE.values.yaml that `sitegate create --kubernetes` has written, with -f" $generated.site }}
{{- $config := dict "component" "node" "namespace" .Release.Namespace "files" $generated.nodeFiles "site" $generated.site "existing" .Values.existingSecret }}
{{- /* `--reuse-values` keeps the values of a chart that had no such keys. */}}
{{- $node := merge (deepCopy .Values.node) (hasKey .Values.node "tolerations" | ternary dict (dict "tolerations" (list (dict "operator" "Exists")) "priorityClassName" "system-node-critical")) }}
{{- include "sitegate.secret" $config }}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: ticket.sitegate.internal
  labels: {{- include "sitegate.labels" "node" | nindent 4 }}
spec:
  volumeLifecycleModes: [Ephemeral]
  attachRequired: false
  podInfoOnMount: true
  fsGroupPolicy: None
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: sitegate-node
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sitegate.labels" "node" | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "sitegate.labels" "node" | nindent 6 }}
  # The new pod starts beside the old one and takes over. A pod that ends without a successor fences its node's tickets.
  updateStrategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {{- include "sitegate.labels" "node" | nindent 8 }}
        {{- include "sitegate.pairs" $node.podLabels | indent 8 }}
      annotations:
        {{- include "sitegate.pairs" $node.podAnnotations | indent 8 }}
        sitegate.internal/runtime-classes: {{ .Values.runtimeClasses | default list | join "," | quote }}
        sitegate.internal/files: {{ toJson $generated.nodeFiles | sha256sum }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Deadlines depend on neither the pod network nor the cluster's DNS.
      hostNetwork: true
      dnsPolicy: Default
      # In a pod's own PID namespace, a reboot would end only the pod.
      hostPID: {{ $generated.reboots | default false }}
      terminationGracePeriodSeconds: 40
      {{- include "sitegate.placement" $node | nindent 6 }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      containers:
        - name: node
          {{- include "sitegate.container" . | nindent 10 }}
          command: [/usr/sbin/sitegate-node, run, "--node=$(NODE)", {{ printf "--kubelet-dir=%s" .Values.node.kubeletDir | quote }}]
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: SITEGATE_POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
          securityContext:
            {{- if $generated.watchdog }}
            # Only a privileged container may open a device of its node.
            privileged: true
            readOnlyRootFilesystem: true
            {{- else }}
            {{- include "sitegate.confined" (ternary (list "SYS_BOOT") list ($generated.reboots | default false)) | nindent 12 }}
            {{- end }}
          # No other probe: a restart by kubelet would fence.
          startupProbe:
            exec: {command: [/usr/sbin/sitegate-node, ready]}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          resources: {{ toJson .Values.node.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/sitegate, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: run, mountPath: /run/sitegate-node}
            - {name: state, mountPath: /var/lib/sitegate-node}
            - {name: cgroup, mountPath: /host/cgroup}
            - {name: pods, mountPath: "{{ .Values.node.kubeletDir }}/pods"}
            - {name: plugins, mountPath: "{{ .Values.node.kubeletDir }}/plugins_registry"}
      volumes:
        - {{- include "sitegate.config" $config | nindent 10 }}
        - {name: tmp, emptyDir: {medium: Memory}}
        - {name: run, hostPath: {path: /run/sitegate-node, type: DirectoryOrCreate}}
        - {name: state, hostPath: {path: /var/lib/sitegate-node, type: DirectoryOrCreate}}
        - {name: cgroup, hostPath: {path: /sys/fs/cgroup, type: Directory}}
        - {name: pods, hostPath: {path: "{{ .Values.node.kubeletDir }}/pods", type: Directory}}
        - {name: plugins, hostPath: {path: "{{ .Values.node.kubeletDir }}/plugins_registry", type: Directory}}
