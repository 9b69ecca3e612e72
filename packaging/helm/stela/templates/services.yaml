{{- include "stela.values" . -}}
{{- $name := include "stela.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{ include "stela.metadata" . }}
  {{- with .Values.serviceAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector: {{ include "stela.labels" . }}
  ports:
    - {name: kafka, port: 9092}
    - {name: http, port: 9644}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  {{ include "stela.metadata" . }}
spec:
  clusterIP: None
  # A node becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector: {{ include "stela.labels" . }}
  ports:
    - {name: kafka, port: 9092}
    - {name: http, port: 9644}
    - {name: raft, port: 33145}
{{- if .Values.external.domain }}
{{- range until (int (max 3 .Values.replicas)) }}
{{- $pod := printf "%s-%d" $name . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  {{ include "stela.metadata" $ }}
  {{- $dns := dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s.%s" $pod $.Values.external.domain) }}
  annotations: {{ merge $dns $.Values.external.annotations | toJson }}
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: {{ toJson $.Values.external.sourceRanges }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - {name: kafka, port: 9094}
    - {name: http, port: 9644}
{{- end }}
{{- end }}
