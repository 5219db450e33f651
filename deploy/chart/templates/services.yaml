{{- if has "store" .Values.parts }}
{{- $service := (.Values.store).service | default dict }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Values.organisation }}-store
  {{- include "fabric-fl.ifSet" (pick $service "annotations") | nindent 2 }}
spec:
  selector: {app: {{ .Values.organisation }}-participant}
  publishNotReadyAddresses: true # The other members need the blobs even while the participant is not healthy.
  ports:
    - {name: store, port: {{ $service.port | default 7053 }}, targetPort: store}
  {{- include "fabric-fl.ifSet" (pick $service "type" "loadBalancerSourceRanges") | nindent 2 }}
{{- end }}
{{- if has "blobs" .Values.parts }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Values.organisation }}-blobs
spec:
  selector: {app: {{ .Values.organisation }}-participant}
  {{- if or (include "fabric-fl.isStanding" .) (has "store" .Values.parts) }}
  publishNotReadyAddresses: true # The probes of the pod's other containers say nothing about nginx.
  {{- end }}
  ports:
    - {name: http, port: 80, targetPort: http}
{{- end }}
