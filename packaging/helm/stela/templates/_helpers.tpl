{{- define "stela.name" -}}
{{- $chart := .Values.nameOverride | default "stela" }}
{{- .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-" $chart) (contains $chart .Release.Name)) }}
{{- end }}

{{- define "stela.image" }}
{{- $image := .Values.image }}
{{- if not (kindIs "map" $image) }}{{ $image | default "" }}
{{- else if $image.repository }}
  {{- with $image.registry }}{{ . }}/{{ end }}{{ $image.repository }}:{{ $image.tag | default .Chart.AppVersion }}{{ with $image.digest }}@{{ . }}{{ end }}
{{- end }}
{{- end }}

{{- define "stela.domain" -}}
{{ include "stela.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "stela.caSecret" -}}
{{ .Values.security.caSecret | default (printf "%s-ca" (include "stela.name" .)) }}
{{- end }}

{{/* These select the pods. Two clusters in one release have names of their own, and differ in the chart's alias. */}}
{{- define "stela.labels" -}}
{{- $usual := include "stela.name" (dict "Release" .Release "Values" dict) -}}
{app.kubernetes.io/name: {{ if ne (include "stela.name" .) $usual }}{{ quote .Chart.Name }}{{ else }}stela{{ end }}, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "stela.allLabels" -}}
{{ merge (include "stela.labels" . | fromYaml) .Values.commonLabels | toJson }}
{{- end }}

{{- define "stela.metadata" -}}
namespace: {{ quote .Release.Namespace }}
  labels: {{ include "stela.allLabels" . }}
{{- end }}

{{/* Pods that differ in this text cannot connect to each other. */}}
{{- define "stela.trust" -}}
{{ if .Values.security.enabled }}the CA {{ include "stela.caSecret" . }}{{ else }}no TLS{{ end }}
{{- end }}

{{/* Losing one of these settings can cost data or the way back, and Helm drops all that an upgrade does not repeat. */}}
{{- define "stela.settings" -}}
{{ if or .Values.backup.location .Values.backup.claim }}backup {{ end }}
{{- if .Values.backup.retention }}backup.retention {{ end }}
{{- if or .Values.tier.location .Values.tier.claim }}tier {{ end }}
{{- if .Values.holdFeatureLevel }}holdFeatureLevel {{ end }}
{{- range $key, $_ := .Values.config }}{{ $key }} {{ end }}
{{- end }}

{{- define "stela.check" -}}
{{- $name := include "stela.name" . }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
  {{- fail (printf "%s cannot name pods: choose a release name that starts with a letter, has no dots and has at most 46 characters" $name) }}
{{- end }}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail (printf "only a parent chart can turn this one off: add 'condition: %s.enabled' to its dependency, or set replicas=0" .Chart.Name) }}
{{- end }}
{{- range $key, $_ := include "stela.labels" . | fromYaml }}
  {{- if or (hasKey $.Values.podLabels $key) (hasKey $.Values.commonLabels $key) }}
    {{- fail (printf "the chart selects its pods by %s: remove it from podLabels and commonLabels" $key) }}
  {{- end }}
{{- end }}
{{- if and .Values.rack.enabled (hasKey .Values.config "broker.rack") }}
  {{- fail "rack.enabled gives each pod its own broker.rack: remove that from config" }}
{{- else if and (not .Values.rack.enabled) (ne .Values.rack.topologyKey "topology.kubernetes.io/zone") }}
  {{- fail "rack.topologyKey alone has no effect: set rack.enabled" }}
{{- end }}
{{- with .Values.backup }}
  {{- if and .location (or .claim (not (hasPrefix "s3://" .location))) }}
    {{- fail "a backup must outlive the pods: set either backup.location to s3://BUCKET/PREFIX, or backup.claim" }}
  {{- else if or (and .credentialsSecret (not .location)) (and .retention (not (or .location .claim))) }}
    {{- fail "the backup has settings but no location: set backup.location" }}
  {{- end }}
{{- end }}
{{- with .Values.tier }}
  {{- if and .location (or .claim (not (hasPrefix "s3://" .location))) }}
    {{- fail "all pods must share the tier: set either tier.location to s3://BUCKET/PREFIX, or tier.claim" }}
  {{- else if and .credentialsSecret (not .location) }}
    {{- fail "the tier has credentials but no location: set tier.location" }}
  {{- else if and .credentialsSecret $.Values.backup.credentialsSecret (ne .credentialsSecret $.Values.backup.credentialsSecret) }}
    {{- fail "a node has one set of credentials: name the same Secret for the tier and the backup" }}
  {{- else if and .claim (eq .claim $.Values.backup.claim) }}
    {{- fail "one loss would take both the tier and the backup: give each a claim of its own" }}
  {{- end }}
{{- end }}
{{- if and (not .Values.external.domain) (or .Values.external.annotations .Values.external.sourceRanges) }}
  {{- fail "outside clients need names for the pods: set external.domain" }}
{{- end }}
{{- if and (not .Values.security.enabled) (or .Values.security.caSecret .Values.external.domain) }}
  {{- fail "security.caSecret and external.domain need TLS and logins: set security.enabled" }}
{{- end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and .Release.IsUpgrade (not $running) }}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
    {{- $notes := .metadata.annotations | default dict }}
    {{- if and (hasKey $notes "stela/trust") (eq (get $notes "meta.helm.sh/release-name") $.Release.Name) (has (get $notes "stela/chart") (list "" $.Chart.Name)) }}
      {{- fail (printf "renaming %s to %s would replace the cluster with an empty one: set fullnameOverride=%[1]s" .metadata.name $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $meant := concat (splitList " " (include "stela.settings" .)) .Values.unset }}
{{- $dropped := list }}
{{- range dig "metadata" "annotations" "stela/settings" "" $running | splitList " " }}
  {{- if not (or (has . $meant) (and (eq . "holdFeatureLevel") (not (kindIs "invalid" $.Values.holdFeatureLevel)))) }}
    {{- $dropped = append $dropped . }}
  {{- end }}
{{- end }}
{{- with $dropped }}
  {{- fail (printf "the upgrade would drop %s: add --reuse-values, or confirm with --set 'unset={%s}'" (join ", " .) (concat $.Values.unset . | join ",")) }}
{{- end }}
{{- $trust := dig "metadata" "annotations" "stela/trust" "" $running }}
{{- if and $trust (ne $trust (include "stela.trust" .)) }}
  {{- fail (printf "the running pods use %s and would reject the new ones: keep the security values, or uninstall first, which keeps the volumes" $trust) }}
{{- end }}
{{- end }}
