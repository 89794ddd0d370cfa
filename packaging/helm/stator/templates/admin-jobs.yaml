{{- $jobs := list (dict "name" "scale-down" "events" "pre-upgrade,pre-rollback" "script" (.Files.Get "scripts/scale-down.sh")) }}
{{- $setup := .Values.setup }}
{{- if .Values.zones.strict }}
{{- if not (and .Values.zones.enabled (eq .Values.zones.whenUnsatisfiable "DoNotSchedule")) }}
{{- fail "zones.strict needs zones.enabled and zones.whenUnsatisfiable=DoNotSchedule" }}
{{- end }}
{{- $setup = print "until stator admin zones strict; do ((SECONDS < 600)); sleep 2; done\n" $setup }}
{{- end }}
{{- if and .Values.zones.nodeLabelFrom (not .Values.zones.enabled) }}
{{- fail "zones.nodeLabelFrom needs zones.enabled" }}
{{- end }}
{{- with $setup }}
{{- $wait := "until stator table list >/dev/null; do ((SECONDS < 600)); sleep 2; done\n" }}
{{- $jobs = append $jobs (dict "name" "setup" "events" "post-install,post-upgrade" "script" (print $wait .)) }}
{{- end }}

# This exists only while the hooks run. A pod that is recreated during a scale-down reads it, and does not join again.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "stator.metadata" (list . "-next") | nindent 2 }}
  {{- include "stator.hook" (list "pre-upgrade,pre-rollback,pre-install" -1) | nindent 2 }}
data:
  NEXT_REPLICAS: {{ .Values.replicas | quote }}
{{- range $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "stator.metadata" (list $ (print "-" .name)) | nindent 2 }}
  {{- include "stator.hook" (list .events 0) | nindent 2 }}
spec:
  backoffLimit: 2
  template:
    {{- include "stator.jobPod" $ | nindent 4 }}
      containers:
        - name: {{ .name }}
          {{- include "stator.script" (list $ .script) | nindent 10 }}
          envFrom:
            - configMapRef: {name: {{ include "stator.name" $ }}-nodes, optional: true}
          env:
            - {name: REPLICAS, value: {{ $.Values.replicas | quote }}}
            {{- include "stator.adminEnv" $ | nindent 12 }}
          volumeMounts:
            - {name: certs, mountPath: /etc/stator/certs, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: certs
          projected:
            defaultMode: 0440
            # Optional, because a hook can run before cert-manager has issued the certificates.
            sources:
              {{- range include "stator.adminSources" $ | fromYamlArray }}
              - secret: {{ set .secret "optional" true | toJson }}
              {{- end }}
{{- end }}
