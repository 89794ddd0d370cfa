{{- $metadata := include "stator.metadata" (list . "") | nindent 2 }}
{{- with .Values.monitoring.labels }}{{ $metadata = print $metadata (toYaml . | nindent 4) }}{{ end }}
{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- $metadata }}
spec:
  selector:
    matchLabels: {{- include "stator.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      interval: 15s
      scheme: https
      tlsConfig:
        serverName: {{ include "stator.serviceHost" . }}
        ca:
          secret: {name: {{ include "stator.certsSecret" . | quote }}, key: ca.crt}
      authorization:
        credentials:
          name: {{ required "monitoring.enabled needs monitoring.keySecret" .Values.monitoring.keySecret | quote }}
          key: token
      relabelings:
        # The alerts and the dashboard expect one job for each cluster, whose name starts with "stator".
        - {targetLabel: job, replacement: stator/{{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- with .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- $metadata }}
spec: {{- nindent 2 . }}
{{- end }}
