{{- define "ottla.selector" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "ottla.labels" -}}
{{ include "ottla.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/*
What the nodes of a running cluster must agree on. These labels are in the selector of the StatefulSet, which is
immutable, so the API server refuses a change also if the chart is rendered without access to the cluster.
*/}}
{{- define "ottla.quorum" -}}
ottla/nodes: {{ .Values.nodes | quote }}
{{- if gt (int .Values.nodes) 1 }}
ottla/protocol: {{ include "ottla.protocol" . }}
{{- end }}
{{- end }}

{{- define "ottla.protocol" -}}
{{ if .Values.authentication.secretName }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* The name of a pod, followed by a dot and this domain, is the address of its node. */}}
{{- define "ottla.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "ottla.bootstrap" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc:9092
{{- end }}

{{/* The ports for applications, by name. */}}
{{- define "ottla.ports" -}}
{{- $ports := dict "console" 8080 "registry" 8081 "rest" 8082 "connect" 8083 "sql" 8088 -}}
kafka: 9092
{{- range .Values.services }}
{{ . }}: {{ get $ports . }}
{{- end }}
{{- end }}
