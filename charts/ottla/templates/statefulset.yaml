{{- include "ottla.checkValues" . }}
{{- include "ottla.checkChanges" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.nodes }}
  # No node is ready before a quorum has formed, so the pods must not wait for each other. Updates still take turns.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
      {{- include "ottla.quorum" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ottla.selector" . | nindent 8 }}
        {{- include "ottla.quorum" . | nindent 8 }}
      {{- if or .Values.podAnnotations .Values.files }}
      annotations:
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- /* As a part of the pod, like its settings, a changed file causes an update and never reaches an old pod. */}}
        {{- range $index, $path := keys .Values.files | sortAlpha }}
        ottla/file-{{ $index }}: {{ get $.Values.files $path | toJson }}
        {{- end }}
      {{- end }}
    spec:
      # A node hands over its partitions and flushes its logs before it exits.
      terminationGracePeriodSeconds: 120
      # The pod's first process then reaps the workers of a services process that was killed.
      shareProcessNamespace: true
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- range $key, $value := pick .Values "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- if .Values.oneNodePerHost }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "ottla.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "ottla.selector" . | nindent 14 }}
      containers:
        - name: ottla
          image: {{ .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          args:
            - start
            - --services={{ join "," .Values.services | default "none" }}
            {{- with .Values.apply }}
            - --apply=/etc/ottla/files/{{ . }}
            {{- end }}
            {{- range include "ottla.ownSettings" . | splitList "\n" }}
            - -c
            - {{ toJson . }}
            {{- end }}
            {{- include "ottla.userSettings" . | trim | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := include "ottla.ports" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: controller, containerPort: 9093}
            - {name: brokers, containerPort: 9094}
            {{- if .Values.metrics }}
            - {name: metrics, containerPort: 9404}
            {{- end }}
          # A restart helps neither a node that waits for the quorum nor one that recovers its logs, so it gets a day.
          startupProbe:
            exec:
              command: [python, -m, ottla.cli.launch.container]
            periodSeconds: 5
            timeoutSeconds: 15
            failureThreshold: 17280
          livenessProbe:
            exec:
              command: [python, -m, ottla.cli.launch.container]
            periodSeconds: 20
            timeoutSeconds: 15
            failureThreshold: 6
          # Updates and the disruption budget wait for this one.
          readinessProbe:
            exec:
              command: [python, -m, ottla.cli.launch.container, --in-sync]
            {{- if gt (int .Values.nodes) 1 }}
            # Older versions of Kubernetes ignore minReadySeconds in the update of a parallel StatefulSet.
            initialDelaySeconds: {{ .Values.minReadySeconds }}
            {{- end }}
            periodSeconds: 10
            timeoutSeconds: 15
            failureThreshold: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/ottla}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/ottla/config, readOnly: true}
            {{- if .Values.files }}
            - {name: files, mountPath: /etc/ottla/files, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/ottla/tls, readOnly: true}
            {{- end }}
            {{- if .Values.authentication.secretName }}
            - {name: authentication, mountPath: /etc/ottla/authentication, readOnly: true}
            {{- end }}
            {{- range $index, $name := .Values.secrets }}
            - {name: secret-{{ $index }}, mountPath: /etc/ottla/secrets/{{ $name }}, readOnly: true}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap:
            name: {{ .Release.Name }}
        {{- with .Values.files }}
        - name: files
          downwardAPI:
            items:
              {{- range $index, $path := keys . | sortAlpha }}
              - path: {{ quote $path }}
                fieldRef:
                  fieldPath: metadata.annotations['ottla/file-{{ $index }}']
              {{- end }}
        {{- end }}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            items:
              - {key: tls-combined.pem, path: tls-combined.pem}
              - {key: ca.crt, path: ca.crt}
        {{- end }}
        {{- with .Values.authentication.secretName }}
        - name: authentication
          secret:
            secretName: {{ quote . }}
            items:
              - {key: admin-password, path: admin-password}
              - {key: node-password, path: node-password}
        {{- end }}
        {{- range $index, $name := .Values.secrets }}
        - name: secret-{{ $index }}
          secret:
            secretName: {{ quote $name }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
