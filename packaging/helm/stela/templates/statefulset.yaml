{{- include "stela.values" . -}}
{{- include "stela.check" . }}
{{- $name := include "stela.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
{{- $secure := .Values.security.enabled }}
{{- $scheme := ternary "HTTPS" "HTTP" $secure }}
{{- $config := deepCopy .Values.config }}
{{- if and $secure (not .Values.security.caSecret) }}
  {{- /* The chart's CA signs only this cluster's users, so a common name is a user's name. */}}
  {{- $config = merge $config (dict "ssl.principal.mapping.rules" "RULE:^CN=([^,]+)$/$1/,DEFAULT") }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{ include "stela.metadata" . }}
  annotations:
    stela/chart: {{ quote .Chart.Name }}
    stela/trust: {{ include "stela.trust" . }}
    stela/settings: {{ include "stela.settings" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-pods
  # No pod is ready without a majority, so the pods cannot start one by one.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "stela.labels" . }}
  template:
    metadata:
      labels: {{ mergeOverwrite (include "stela.allLabels" . | fromJson) .Values.podLabels | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      serviceAccountName: {{ $name }}
      # Stela would read a service's variables, which can begin with STELA_, as flags.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- range $key := list "affinity" "priorityClassName" "initContainers" }}
      {{- with index $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $action := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.machines }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $action }}
          maxSkew: 1
          {{- if and (eq $key "kubernetes.io/hostname") (eq $action "DoNotSchedule") }}
          # A drained machine no longer counts, so two pods on one of the remaining two would be an even spread.
          minDomains: 3
          {{- end }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{ include "stela.labels" $ }}
        {{- end }}
      containers:
        - name: stela
          image: {{ required "the chart needs an image: build packaging/Containerfile, and set image=REPOSITORY:TAG" (include "stela.image" .) | quote }}
          {{- with or (and (kindIs "map" .Values.image) .Values.image.pullPolicy) .Values.imagePullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [/usr/local/bin/stela]
          args:
            - serve
            - --pod-domain={{ include "stela.domain" . }}
            - --data=/var/lib/stela
            - --http=:9644
            - --kafka=internal://:9092,$(POD_NAME).{{ include "stela.domain" . }}:9092
            {{- with .Values.external.domain }}
            - --kafka=external://:9094,$(POD_NAME).{{ . }}:9094
            {{- end }}
            - --allowed-hosts={{ concat $hosts .Values.extraHosts | join "," }}
            {{- if $secure }}
            - --pod-ca=/etc/stela/ca
            - --auth=required
            {{- else }}
            - --insecure
            {{- end }}
            {{- if .Values.rack.enabled }}
            - --pod-rack=$(POD_MACHINE):{{ .Values.rack.topologyKey }}
            {{- end }}
            {{- with .Values.holdFeatureLevel }}
            - --hold-feature-level={{ . }}
            {{- end }}
            {{- if or .Values.backup.location .Values.backup.claim }}
            - {{ printf "--backup=%s" (.Values.backup.location | default "/backup/stela") | quote }}
            {{- end }}
            {{- with .Values.backup.retention }}
            - --backup-retention={{ . }}
            {{- end }}
            {{- if or .Values.tier.location .Values.tier.claim }}
            - {{ printf "--tier=%s" (.Values.tier.location | default "/tier/stela") | quote }}
            {{- end }}
            {{- range $key, $value := $config }}
            - {{ printf "--broker-config=%s=%s" $key $value | quote }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if $secure }}
            - {name: STELA_CERTS, value: /tmp/certs}
            {{- end }}
            {{- if .Values.rack.enabled }}
            - name: POD_MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- end }}
            {{- range .Values.extraEnv }}
            {{- if kindIs "invalid" .value }}
            - {{ toJson . }}
            {{- else }}
            - {{ set (deepCopy .) "value" (include "stela.text" (list .name .value)) | toJson }}
            {{- end }}
            {{- end }}
          {{- $credentials := or .Values.backup.credentialsSecret .Values.tier.credentialsSecret }}
          {{- if or $credentials .Values.extraEnvFrom }}
          envFrom:
            {{- with $credentials }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
            {{- range .Values.extraEnvFrom }}
            - {{ toJson . }}
            {{- end }}
          {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: http, containerPort: 9644}
            - {name: raft, containerPort: 33145}
          # A node may replay its log or wait for others before it responds. A restart would not help.
          startupProbe:
            httpGet: {path: /health/live, port: 9644, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /health/live, port: 9644, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # A ready node has caught up and votes in every shard.
          readinessProbe:
            httpGet: {path: /health/ready, port: 9644, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/stela}
            - {name: tmp, mountPath: /tmp}
            {{- if $secure }}
            - {name: ca, mountPath: /etc/stela/ca, readOnly: true}
            {{- end }}
            {{- if .Values.backup.claim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- if .Values.tier.claim }}
            - {name: tier, mountPath: /tier}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- range .Values.extraContainers }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 64Mi}
        {{- if $secure }}
        - name: ca
          secret:
            secretName: {{ include "stela.caSecret" . | quote }}
            defaultMode: 0440
            items:
              - {key: tls.crt, path: ca.pem}
              - {key: tls.key, path: ca.key}
        {{- end }}
        {{- with .Values.backup.claim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with .Values.tier.claim }}
        - name: tier
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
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
          requests: {storage: {{ quote .Values.storage.size }}}
