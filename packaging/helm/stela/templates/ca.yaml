{{- include "stela.values" . -}}
{{- if and .Values.security.enabled (not .Values.security.caSecret) }}
{{- $name := include "stela.caSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
  {{- /* Even an empty list is an object, unless Helm renders without a cluster. */}}
  {{- if not (lookup "v1" "ServiceAccount" .Release.Namespace "") }}
    {{- fail "without a cluster, every rendering would create another CA: run 'stela cert' and 'kubectl create secret tls NAME --cert certs/ca.pem --key certs/ca.key', and set security.caSecret=NAME" }}
  {{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "stela.name" .) }}
    {{- fail (printf "the Secret %s is missing, and the running pods would reject a new CA: apply it again from 'helm get manifest'" $name) }}
  {{- end }}
  {{- $ca := genCA "stela CA" 3650 }}
  {{- $data = dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{ include "stela.metadata" . }}
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
immutable: true
data: {{- toYaml $data | nindent 2 }}
{{- end }}
