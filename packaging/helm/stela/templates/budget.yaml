{{- include "stela.values" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "stela.name" . }}
  {{ include "stela.metadata" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "stela.labels" . }}
