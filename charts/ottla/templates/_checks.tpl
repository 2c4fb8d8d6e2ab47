{{/* Refuses values that contradict each other. values.schema.json checks each by itself. */}}
{{- define "ottla.checkValues" -}}
{{- if not .Values.image }}
{{- fail "image is required: build the Dockerfile and push it to your registry" }}
{{- end }}
{{- if and .Values.authentication.secretName (not .Values.tls.secretName) }}
{{- fail "authentication.secretName needs tls.secretName: without TLS, passwords would cross the network in plain text" }}
{{- end }}
{{- if and .Values.apply (not (hasKey .Values.files .Values.apply)) }}
{{- fail (printf "apply names %s, which is not in files" .Values.apply) }}
{{- end }}
{{- if and .Values.files (not .Values.apply) }}
{{- fail "files have no effect unless apply names the manifest among them" }}
{{- end }}
{{- $derived := list "broker.id" "log.dir" "metadata.log.dir" "controller.quorum.bootstrap.servers" "ottla.metrics.listener" "ottla.services.host" }}
{{- range include "ottla.ownSettings" . | splitList "\n" }}
{{- $derived = append $derived (splitList "=" . | first) }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- if has $key $derived }}
{{- fail (printf "settings: %s follows from the chart's other values, and cannot be set" $key) }}
{{- end }}
{{- if and (hasPrefix "ssl." $key) (not $.Values.tls.secretName) }}
{{- fail (printf "settings: %s needs tls.secretName" $key) }}
{{- end }}
{{- if and (regexMatch "^(sasl\\.|authorizer\\.|super\\.users$)" $key) (not $.Values.authentication.secretName) }}
{{- fail (printf "settings: %s needs authentication.secretName" $key) }}
{{- end }}
{{- if and (regexMatch "(replication\\.factor|min\\.insync\\.replicas|min\\.isr)$" $key) (gt (int $value) (int $.Values.nodes)) }}
{{- fail (printf "settings: %s is %v, but nodes is %v" $key $value $.Values.nodes) }}
{{- end }}
{{- range $prefix, $service := dict "connect." "connect" "ksql." "sql" "ottla.console." "console" "ottla.rest." "rest" }}
{{- if and (hasPrefix $prefix $key) (not (has $service $.Values.services)) }}
{{- fail (printf "settings: %s has no effect unless services includes %s" $key $service) }}
{{- end }}
{{- end }}
{{- end }}
{{- range .Values.env }}
{{- if regexMatch "^(KAFKA_.*|CLUSTER_ID|OTTLA_SERVICES|POD_NAME|POD_INDEX)$" .name }}
{{- fail (printf "env: %s cannot be set: the nodes are configured by settings and services" .name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses changes that a running cluster, or the data of an uninstalled one, would not survive. */}}
{{- define "ottla.checkChanges" -}}
{{- $name := .Release.Name }}
{{- $wanted := include "ottla.quorum" . | fromYaml }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $volume := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
{{- range list (dig "spec" "selector" "matchLabels" dict $running) (dig "metadata" "labels" dict $volume) }}
{{- $nodes := get . "ottla/nodes" }}
{{- if and $nodes (ne $nodes (get $wanted "ottla/nodes")) }}
{{- fail (printf "nodes cannot change from %s to %v: the new voters could elect a controller without the cluster's metadata. Install a second release, and copy the topics to it" $nodes $.Values.nodes) }}
{{- end }}
{{- end }}
{{- if $running }}
{{- $protocol := get $running.spec.selector.matchLabels "ottla/protocol" }}
{{- if ne $protocol (get $wanted "ottla/protocol") }}
{{- fail (printf "a rolling update cannot change the protocol from %s to %s, because old and new nodes would not reach each other. Stop all nodes with `kubectl delete statefulset %s --cascade=foreground`, which keeps their volumes, and upgrade again" $protocol (include "ottla.protocol" .) $name) }}
{{- end }}
{{- $claim := (first $running.spec.volumeClaimTemplates).spec }}
{{- if ne (get $claim "storageClassName") (.Values.storage.className | default "") }}
{{- fail "storage.className cannot change: the nodes would keep their volumes" }}
{{- end }}
{{- $size := $claim.resources.requests.storage }}
{{- if ne (include "ottla.gibibytes" $size) (include "ottla.gibibytes" .Values.storage.size) }}
{{- fail (printf "storage.size is %s in the StatefulSet, which cannot resize volumes. Enlarge each PersistentVolumeClaim, run `kubectl delete statefulset %s --cascade=orphan`, which keeps the pods, and upgrade again" $size $name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The API server stores 1024Gi as 1Ti. */}}
{{- define "ottla.gibibytes" -}}
{{ mul (regexFind "^[0-9]+" .) (hasSuffix "Ti" . | ternary 1024 1) }}
{{- end }}
