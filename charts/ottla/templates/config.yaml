apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
data:
  # For commands in a pod, with --command-config.
  admin.properties: |
    bootstrap.servers={{ include "ottla.bootstrap" . }}
    security.protocol={{ include "ottla.protocol" . }}
    {{- if .Values.tls.secretName }}
    ssl.truststore.type=PEM
    ssl.truststore.location=/etc/ottla/tls/ca.crt
    {{- end }}
    {{- if .Values.authentication.secretName }}
    config.providers=dir
    config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    sasl.mechanism=PLAIN
    sasl.username=admin
    sasl.password=${dir:/etc/ottla/authentication:admin-password}
    {{- end }}
