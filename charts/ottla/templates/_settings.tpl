{{/*
The settings that the chart derives, as KEY=VALUE in each line. They are arguments and not a ConfigMap: a change then
causes a rolling update, and a pod that restarts before its turn keeps the old ones.
*/}}
{{- define "ottla.ownSettings" -}}
{{- $domain := include "ottla.domain" . }}
{{- $host := printf "$(POD_NAME).%s" $domain }}
{{- $protocol := include "ottla.protocol" . }}
{{- $voters := list }}
{{- range until (int .Values.nodes) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $.Release.Name . $domain) }}
{{- end -}}
node.id=$(POD_INDEX)
process.roles=broker,controller
log.dirs=/var/lib/ottla/data
controller.quorum.voters={{ join "," $voters }}
listeners=CLIENTS://:9092,CONTROLLER://:9093,BROKERS://:9094
advertised.listeners=CLIENTS://{{ $host }}:9092,CONTROLLER://{{ $host }}:9093,BROKERS://{{ $host }}:9094
listener.security.protocol.map=CLIENTS:{{ $protocol }},CONTROLLER:{{ $protocol }},BROKERS:{{ $protocol }}
controller.listener.names=CONTROLLER
inter.broker.listener.name=BROKERS
{{- if or .Values.authentication.secretName .Values.secrets }}
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.dir.param.allowed.paths=/etc/ottla
{{- end }}
{{- if and (gt (int .Values.nodes) 1) (not .Values.oneNodePerHost) }}
ottla.flush=always
{{- end }}
{{- if .Values.metrics }}
ottla.metrics.listener=0.0.0.0:9404
{{- end }}
{{- if .Values.tls.secretName }}
ssl.keystore.type=PEM
ssl.keystore.location=/etc/ottla/tls/tls-combined.pem
ssl.truststore.type=PEM
ssl.truststore.location=/etc/ottla/tls/ca.crt
{{- end }}
{{- if .Values.authentication.secretName }}
{{- $node := "${dir:/etc/ottla/authentication:node-password}" }}
{{- $admin := "${dir:/etc/ottla/authentication:admin-password}" }}
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="{{ $node }}" user_node="{{ $node }}" user_admin="{{ $admin }}";
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.brokers.sasl.enabled.mechanisms=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- end }}
{{- end }}

{{/* The arguments for the defaults that the value `settings` can replace, and for its other settings. */}}
{{- define "ottla.userSettings" -}}
{{- /* By default a topic would get only as many replicas as brokers have registered so far. */}}
{{- $settings := dict "default.replication.factor" .Values.nodes }}
{{- if .Values.authentication.secretName }}
{{- $_ := set $settings "sasl.enabled.mechanisms" "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512" }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- if .Values.authentication.secretName }}
{{- $_ := set $settings "super.users" (list "User:node" "User:admin" (get $settings "super.users") | compact | join ";") }}
{{- /* An account with one of these names at an identity provider must not be a super user. */}}
{{- $reserved := "ottla.sasl.oauthbearer.reserved.users" }}
{{- $_ := set $settings $reserved (list "admin" "node" (get $settings $reserved) | compact | join ",") }}
{{- end }}
{{- range $key, $value := $settings }}
{{- /* Helm would print a large number with an exponent, and Kubernetes expands $(NAME) and $$ in an argument. */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) | replace "$" "$$" }}
- -c
- {{ printf "%s=%s" $key $text | toJson }}
{{- end }}
{{- end }}
