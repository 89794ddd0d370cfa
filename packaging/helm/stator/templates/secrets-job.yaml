{{- $generated := eq .Values.tls.source "generated" }}
{{- if or $generated (not .Values.tls.clusterSecret) }}
{{- $name := print (include "stator.name" .) "-secrets" }}
{{- $metadata := include "stator.metadata" (list . "-secrets") | nindent 2 }}
{{- /* An upgrade can follow an install that failed in this hook. But an existing cluster must never get new secrets. */}}
{{- $events := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "stator.name" .) | empty | ternary "pre-install,pre-upgrade" "pre-install" }}
{{- $early := include "stator.hook" (list $events -2) | nindent 2 }}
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
metadata: {{- $metadata }}{{ include "stator.hook" (list $events -1) | nindent 2 }}
spec:
  backoffLimit: 2
  template:
    {{- include "stator.jobPod" . | nindent 4 }}
      serviceAccountName: {{ $name }}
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
