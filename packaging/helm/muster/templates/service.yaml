apiVersion: v1
kind: Service
metadata:
  {{- include "muster.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "muster.selector" . | nindent 4 }}
  ports:
    - {name: console, port: 5050, targetPort: console}
    - {name: opamp, port: 4320, targetPort: opamp}
