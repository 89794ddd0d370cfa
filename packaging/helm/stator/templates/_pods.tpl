{{- define "stator.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{/* The start of a Job's pod. It omits the nodes' anti-affinity, which could leave it no machine. */}}
{{- define "stator.jobPod" -}}
metadata:
  labels: {{- include "stator.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.podAnnotations }}
spec:
  {{- include "stator.pod" . | nindent 2 }}
  affinity: {{ pick (.Values.affinity | default dict) "nodeAffinity" | toJson }}
  restartPolicy: Never
{{- end }}

{{- define "stator.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A container that runs a script. Takes the root and the script. Kubernetes turns $$ back into $. */}}
{{- define "stator.script" -}}
{{ include "stator.container" (first .) }}
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {cpu: 500m, memory: 256Mi}
command: [bash, -euo, pipefail, -c]
args:
  - | {{- last . | trim | replace "$" "$$" | nindent 4 }}
{{- end }}

{{/* Only the scripts that call the Kubernetes API mount this volume. */}}
{{- define "stator.apiVolume" -}}
- name: api
  projected:
    defaultMode: 0440
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
{{- end }}

{{/* A source of a projected volume with one certificate. Takes the root, and node or admin. */}}
{{- define "stator.certificate" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- $managed := eq $root.Values.tls.source "cert-manager" -}}
- secret:
    name: {{ $managed | ternary (print (include "stator.name" $root) "-" $role) (include "stator.certsSecret" $root) | quote }}
    items:
      - {key: {{ $managed | ternary "tls" $role }}.crt, path: {{ $role }}.crt}
      - {key: {{ $managed | ternary "tls" $role }}.key, path: {{ $role }}.key}
{{- end }}

{{/* The files and the variables with which commands reach the cluster. */}}
{{- define "stator.adminSources" -}}
- secret:
    name: {{ include "stator.certsSecret" . | quote }}
    items: [{key: ca.crt, path: ca.crt}]
{{ include "stator.certificate" (list . "admin") }}
{{- end }}

{{- define "stator.adminEnv" -}}
- {name: STATOR_CERTS_DIR, value: /etc/stator/certs}
- {name: STATOR_ENDPOINTS, value: {{ include "stator.addresses" (list . 3 "https://") | quote }}}
{{- end }}

{{/* Takes the events and the weight. A failed Job stays, for its log. */}}
{{- define "stator.hook" -}}
annotations:
  helm.sh/hook: {{ first . }}
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
