# For applications: the bootstrap address and the HTTP services, on the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  # A consumer instance of the REST proxy and a session of the console exist on one node.
  sessionAffinity: ClientIP
  ports:
    {{- range $name, $port := include "ottla.ports" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
---
# The address of each node.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The nodes have to find each other in order to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- if .Values.metrics }}
    - {name: metrics, port: 9404, targetPort: metrics}
    {{- end }}
