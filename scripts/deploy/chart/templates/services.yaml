# The names of the nodes, which must resolve before any node is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.nodeLabels" . | nindent 4 }}
  ports:
    - {name: sql, port: 26257, targetPort: sql}
    - {name: rpc, port: 26258, targetPort: rpc}
    - {name: https, port: 8080, targetPort: https}
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  selector: {{- include "quorate.nodeLabels" . | nindent 4 }}
  ports:
    - {name: sql, port: 26257, targetPort: sql}
    - {name: https, port: 8080, targetPort: https}
