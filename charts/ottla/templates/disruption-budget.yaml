{{- /* A single node has none, because it would block the drain of its host forever. */}}
{{- if gt (int .Values.nodes) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
{{- end }}
