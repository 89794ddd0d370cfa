{{- $generated := eq .Values.tls.source "generated" }}
{{- if or $generated (not .Values.tls.clusterSecret) }}
{{- $name := print (include "stator.name" .) "-secrets" }}
{{- $metadata := include "stator.metadata" (list . "-secrets") | nindent 2 }}
{{- $early := include "stator.hook" (list "pre-install" -2) | nindent 2 }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}{{ $early }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}{{ $early }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}{{ $early }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- $metadata }}{{ include "stator.hook" (list "pre-install" -1) | nindent 2 }}
spec:
  backoffLimit: 2
  template:
    metadata:
      labels: {{- include "stator.labels" . | nindent 8 }}
    spec:
      {{- include "stator.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: secrets
          {{- include "stator.script" (list . (print (.Files.Get "scripts/api.sh") (.Files.Get "scripts/secrets.sh"))) | nindent 10 }}
          env:
            - {name: NAMESPACE, value: {{ .Release.Namespace | quote }}}
            - {name: HOSTS, value: {{ include "stator.hosts" . | quote }}}
            {{- if $generated }}
            - {name: CERTS_SECRET, value: {{ include "stator.certsSecret" . }}}
            {{- end }}
            {{- if not .Values.tls.clusterSecret }}
            - {name: CLUSTER_SECRET, value: {{ include "stator.clusterSecret" . }}}
            {{- end }}
          volumeMounts:
            - {name: api, mountPath: /run/api, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}
        {{- include "stator.apiVolume" . | nindent 8 }}
{{- end }}
