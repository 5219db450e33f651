{{- with .Values.networkPolicy }}
{{- /* For each pod: the names of its ports, and who may connect to each. */}}
{{- $pods := dict "participant" (dict "store" .store "monitor" .monitor) }}
{{- if has "blobs" $.Values.parts }}
{{- $_ := set $pods.participant "http" .store }}
{{- end }}
{{- if has "contract" $.Values.parts }}
{{- $_ := set $pods "contract" (dict "grpc" .contract) }}
{{- end }}
{{- range $pod, $ports := $pods }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Values.organisation }}-{{ $pod }}
spec:
  podSelector:
    matchLabels: {app: {{ $.Values.organisation }}-{{ $pod }}}
  policyTypes: [Ingress]
  {{- $rules := list }}
  {{- range $port, $from := $ports }}
  {{- /* A rule with an empty `from` would admit everyone. */}}
  {{- if $from }}
  {{- $rules = append $rules (dict "from" $from "ports" (list (dict "port" $port))) }}
  {{- end }}
  {{- end }}
  ingress: {{ toJson $rules }}
{{- end }}
{{- end }}
