{{- if eq .Values.tls.source "cert-manager" }}
{{- $name := include "stator.name" . }}
{{- if not .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "stator.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "stator.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  # With a new key, nodes would refuse each other's certificates.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "stator.metadata" (list . "-ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- range list "node" "admin" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "stator.metadata" (list $ (print "-" .)) | nindent 2 }}
spec:
  commonName: {{ $name }}-{{ . }}
  secretName: {{ $name }}-{{ . }}
  subject:
    organizationalUnits: [stator-{{ . }}]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
  issuerRef: {{ $.Values.tls.issuerRef | default (dict "name" (print $name "-ca")) | toJson }}
  {{- if eq . "node" }}
  usages: [digital signature, client auth, server auth]
  {{- $names := list }}
  {{- $addresses := list }}
  {{- range include "stator.hosts" $ | splitList "," }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
  {{- end }}
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
{{- end }}
{{- end }}
