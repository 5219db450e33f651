{{- /*
`helm upgrade --reuse-values` ignores values.yaml. So a value that an earlier release lacked may be missing, and has its
default in the templates.
*/ -}}

{{- /* Each entry of a dictionary that is not empty, on a new line. */ -}}
{{- define "fabric-fl.ifSet" -}}
{{- range $field, $value := . }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The metadata, selector and pod settings of a workload. Takes `Values`, `name`, and further `security` settings. */ -}}
{{- define "fabric-fl.workload" -}}
{{- $app := dict "app" (printf "%s-%s" .Values.organisation .name) -}}
{{- $user := .Values.podSecurityContext | default (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) -}}
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") -}}
metadata:
  name: {{ $app.app }}
  labels: {{ toJson $app }}
  {{- include "fabric-fl.ifSet" (pick .Values "annotations") | nindent 2 }}
spec:
  replicas: 1 # Two participants must never share a private folder.
  selector:
    matchLabels: {{ toJson $app }}
  template:
    metadata:
      labels: {{ toJson (merge (dict) $app (.Values.podLabels | default dict)) }}
      {{- include "fabric-fl.ifSet" (dict "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson (mergeOverwrite $security (.security | default dict) $user) }}
      {{- include "fabric-fl.ifSet" (pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" "serviceAccountName") | nindent 6 }}
{{- end }}

{{- define "fabric-fl.leastPrivilege" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /* What all containers of fabric-fl's image have in common. Takes `Values`, and optionally another `image`. */ -}}
{{- define "fabric-fl.container" -}}
image: {{ .image | default .Values.image }}
{{- include "fabric-fl.ifSet" (pick .Values "imagePullPolicy") }}
{{ include "fabric-fl.leastPrivilege" . }}
{{- end }}

{{- /* The resources of the store or the contract. Takes that part's values. */ -}}
{{- define "fabric-fl.partResources" -}}
resources: {{ toJson ((.).resources | default (dict "requests" (dict "cpu" "100m" "memory" "128Mi"))) }}
{{- end }}

{{- /* Not empty if the standing participant runs, which an empty file of assignments also asks for. */ -}}
{{- define "fabric-fl.isStanding" -}}
{{- if kindIs "string" .Values.assignments }}true{{ end }}
{{- end }}

{{- /* The arguments of the job for one task, in JSON. */ -}}
{{- define "fabric-fl.run" -}}
{{ toJson (.Values.run | default (list "cancer" "--data" "/data/patients.csv")) }}
{{- end }}

{{- /* The environment of the participant or the store. Takes `Values`, and its `own` variables. */ -}}
{{- define "fabric-fl.environment" -}}
env:
  {{- range .own }}
  - {{ toJson . }}
  {{- end }}
  {{- if .Values.companyCA }}
  - {name: SSL_CERT_FILE, value: /company-ca/ca.crt}
  {{- end }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
{{- include "fabric-fl.ifSet" (pick .Values "envFrom") }}
{{- end }}
