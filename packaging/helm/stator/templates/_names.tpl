{{- define "stator.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-stator") (contains "stator" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,46}$" $name) -}}
{{- fail (printf "invalid release name %q: expected a letter, then up to 39 letters, digits or dashes" .Release.Name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{- define "stator.labels" -}}
app.kubernetes.io/name: stator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "stator.selector" -}}
{{ include "stator.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* Takes the root and a suffix for the name. The labels come last, so the caller can add some. */}}
{{- define "stator.metadata" -}}
name: {{ include "stator.name" (first .) }}{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "stator.labels" (first .) | nindent 2 }}
{{- end }}

{{- define "stator.serviceHost" -}}
{{ include "stator.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "stator.podDomain" -}}
{{ include "stator.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The addresses of the first pods. Takes the root, their number and a prefix. */}}
{{- define "stator.addresses" -}}
{{- range $i := until (int (index . 1)) -}}
{{ if $i }},{{ end }}{{ last $ }}{{ include "stator.name" (first $) }}-{{ $i }}.{{ include "stator.podDomain" (first $) }}:7400
{{- end -}}
{{- end }}

{{/* The names in the nodes' certificate. localhost is for kubectl port-forward. */}}
{{- define "stator.hosts" -}}
{{- $service := include "stator.serviceHost" . -}}
{{- $names := list (include "stator.name" .) (trimSuffix ".svc" $service) $service (print $service "." .Values.clusterDomain) -}}
{{- concat $names (list (print "*." (include "stator.podDomain" .)) "localhost") .Values.tls.extraHosts | join "," -}}
{{- end }}

{{/* The Secret with ca.crt and the nodes' certificate. */}}
{{- define "stator.certsSecret" -}}
{{- if eq .Values.tls.source "secret" -}}
{{ required "tls.source=secret needs tls.secret" .Values.tls.secret }}
{{- else if .Values.tls.secret -}}
{{ fail "tls.secret needs tls.source=secret" }}
{{- else -}}
{{ include "stator.name" . }}-{{ eq .Values.tls.source "generated" | ternary "certs" "node" }}
{{- end -}}
{{- end }}

{{- define "stator.clusterSecret" -}}
{{ .Values.tls.clusterSecret | default (print (include "stator.name" .) "-cluster-secret") }}
{{- end }}
