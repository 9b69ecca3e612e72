{{/*
Helm drops the defaults of a key that has no value, such as a section whose entries are commented out. With
--reuse-values, it also lacks those that an older chart did not have. A template cannot read values.yaml, so
this repeats its defaults. Only resources and podSecurityContext stay removable.
*/}}
{{- define "stela.defaults" -}}
imagePullSecrets: []
unset: []
storage: {size: 20Gi}
security: {enabled: true}
backup: {claim: ""}
tier: {claim: ""}
external: {annotations: {}, sourceRanges: []}
rack: {topologyKey: topology.kubernetes.io/zone}
extraHosts: []
config: {}
spread: {zones: ScheduleAnyway, machines: DoNotSchedule}
tolerations: []
terminationGracePeriodSeconds: 3600
clusterDomain: cluster.local
{{- end }}

{{/* Brings .Values into the one form that the templates read. Each of them starts with this. */}}
{{- define "stela.values" }}
{{- include "stela.fill" (list .Values (include "stela.defaults" . | fromYaml)) }}
{{- range list "config" "nodeSelector" "commonLabels" "podLabels" "podAnnotations" "serviceAnnotations" "serviceAccountAnnotations" }}
  {{- $_ := set $.Values . (include "stela.texts" (list "" (index $.Values .)) | fromJson) }}
{{- end }}
{{- $_ := set .Values.external "annotations" (include "stela.texts" (list "" .Values.external.annotations) | fromJson) }}
{{- $secrets := list }}
{{- range .Values.imagePullSecrets }}
  {{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) }}
{{- end }}
{{- $_ := set .Values "imagePullSecrets" $secrets }}
{{- end }}

{{/* Adds the missing keys of the second map to the first. Unlike merge, it keeps a false. */}}
{{- define "stela.fill" }}
{{- $values := first . }}
{{- range $key, $default := last . }}
  {{- if kindIs "invalid" (index $values $key) }}
    {{- $_ := set $values $key $default }}
  {{- else if kindIs "map" $default }}
    {{- include "stela.fill" (list (index $values $key) $default) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Returns the JSON of a flat map of texts, given a prefix and a map. --set config.a.b=1 nests its keys. */}}
{{- define "stela.texts" }}
{{- $texts := dict }}
{{- range $key, $value := last . }}
  {{- $name := print (first $) $key }}
  {{- $found := dict }}
  {{- if kindIs "map" $value }}
    {{- $found = include "stela.texts" (list (print $name ".") $value) | fromJson }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $found = dict $name (include "stela.text" (list $name $value)) }}
  {{- end }}
  {{- range $name, $text := $found }}
    {{- if hasKey $texts $name }}
      {{- fail (printf "%s is set twice: to replace it with --set, put a backslash before each dot of its name" $name) }}
    {{- end }}
    {{- $_ := set $texts $name $text }}
  {{- end }}
{{- end }}
{{- toJson $texts }}
{{- end }}

{{/*
Returns a value as a text, given its name and the value. Helm reads numbers as floats, which are exact only
below 2^53, or with at most 15 digits before their final zeros. Kafka's usual "no limit" becomes 2^63, which
is no valid value itself.
*/}}
{{- define "stela.text" }}
{{- $value := last . }}
{{- if kindIs "string" $value }}{{ $value }}
{{- else if kindIs "slice" $value }}{{ range $i, $item := $value }}{{ if $i }},{{ end }}{{ include "stela.text" (list (first $) $item) }}{{ end }}
{{- else if or (not (kindIs "float64" $value)) (and (lt $value 9007199254740992.0) (gt $value -9007199254740992.0)) }}{{ toJson $value }}
{{- else if regexMatch "^[0-9]{15}0{1,4}$" (toJson $value) }}{{ toJson $value }}
{{- else if eq $value 9223372036854775808.0 }}9223372036854775807
{{- else }}{{ fail (printf "Helm rounds a number as large as that of %s: put it in quotes" (first .)) }}
{{- end }}
{{- end }}
