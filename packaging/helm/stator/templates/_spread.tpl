{{/* required or preferred. Existing volumes can tie pods to one machine, so only an installation that is certainly new gets `required` by default. */}}
{{- define "stator.spread" -}}
{{- if .Values.spread -}}
{{ .Values.spread }}
{{- else -}}
{{- $name := include "stator.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (print "data-" $name "-0") -}}
{{- /* Under `helm template`, each lookup is empty and each release is an install. So look up something that must exist. */ -}}
{{- $isNew := and .Release.IsInstall (not $set) (not $claim) -}}
{{- if and $isNew (not (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt")) -}}
{{- /* With --create-namespace, the namespace is still missing. Only this lookup needs a right outside it. */ -}}
{{- $isNew = not (empty (lookup "v1" "Namespace" "" "kube-system")) -}}
{{- end -}}
{{ dig "metadata" "annotations" "stator/spread" (ternary "required" "preferred" $isNew) $set }}
{{- end -}}
{{- end }}

{{/* The user's affinity, with a term that keeps the nodes on different machines. Takes the root and the spread. */}}
{{/* A spread constraint cannot do that: the scheduler skips all of them on a machine without the zone's label. */}}
{{- define "stator.affinity" -}}
{{- $affinity := (first .).Values.affinity | default dict | deepCopy -}}
{{- $anti := $affinity.podAntiAffinity | default dict -}}
{{- $selector := dict "matchLabels" (include "stator.selector" (first .) | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
{{- $term = eq (last .) "required" | ternary $term (dict "weight" 100 "podAffinityTerm" $term) -}}
{{- $key := print (last .) "DuringSchedulingIgnoredDuringExecution" -}}
{{- $anti = set $anti $key (append (get $anti $key | default list) $term) -}}
{{ set $affinity "podAntiAffinity" $anti | toJson }}
{{- end }}
