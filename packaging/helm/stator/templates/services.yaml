apiVersion: v1
kind: Service
metadata:
  {{- include "stator.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  sessionAffinity: {{ .Values.service.sessionAffinity }}
  selector: {{- include "stator.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400, targetPort: client}
---
apiVersion: v1
kind: Service
metadata: {{- include "stator.metadata" (list . "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "stator.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400, targetPort: client}
    - {name: admin, port: 7401, targetPort: admin}
