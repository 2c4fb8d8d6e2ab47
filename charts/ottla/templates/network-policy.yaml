# Only the nodes reach the ports of the quorum and of replication.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "ottla.selector" . | nindent 14 }}
    - ports:
        {{- range include "ottla.ports" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
        {{- if .Values.metrics }}
        - port: 9404
        {{- end }}
      {{- with .Values.allowFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
