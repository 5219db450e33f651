{{- $organisation := .Values.organisation }}
{{- $isStanding := include "fabric-fl.isStanding" . }}
{{- $resources := .Values.resources | default (dict "requests" (dict "cpu" "1" "memory" "2Gi")) }}
{{- if and $isStanding .Values.run }}
{{- fail "`assignments` replaces `run`, but both are set. Remove `run`, or pass --set run=null." }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "fabric-fl.workload" (dict "Values" .Values "name" "participant" "security" (dict "fsGroupChangePolicy" "OnRootMismatch")) }}
      {{- if $isStanding }}
      shareProcessNamespace: true # The pod's first process then reaps the processes that ended jobs leave behind.
      initContainers:
        # The participant writes to its organisation's folder, but a Secret is read-only.
        - name: folder
          {{- include "fabric-fl.container" . | nindent 10 }}
          command: ["/bin/sh", "-c", "mkdir -p /state/organisation && ln -sf /organisation/* /state/organisation"]
          resources: {{ toJson $resources }}
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            - {name: state, mountPath: /state}
      {{- else }}
      terminationGracePeriodSeconds: 10 # The job can be killed at any moment, and continues where it stopped.
      {{- end }}
      containers:
        - name: participant
          {{- include "fabric-fl.container" . | nindent 10 }}
          {{- if $isStanding }}
          command: ["fabric-fl", "participant", "serve"]
          args:
            - --assignments=/assignments/assignments.yaml
            - --monitor=0.0.0.0:9686
            {{- if .Values.monitorCertificate }}
            - --certificate=/monitor-tls/tls.crt
            - --key=/monitor-tls/tls.key
            {{- end }}
          ports:
            - {name: monitor, containerPort: 9686}
          {{- $health := toJson (dict "path" "/healthz" "port" "monitor" "scheme" (ternary "HTTP" "HTTPS" (empty .Values.monitorCertificate))) }}
          startupProbe: {httpGet: {{ $health }}, timeoutSeconds: 5, periodSeconds: 5, failureThreshold: 60}
          readinessProbe: {httpGet: {{ $health }}, timeoutSeconds: 5}
          # A restart interrupts all training, so a busy pod gets two minutes to answer.
          livenessProbe: {httpGet: {{ $health }}, timeoutSeconds: 5, failureThreshold: 12}
          {{- else }}
          # A StatefulSet restarts whatever ends, so the pod stays after its task has ended.
          command: ["/bin/sh", "-c", 'fabric-fl participant run --wait "$@" && exec sleep infinity', "participant"]
          args: {{ include "fabric-fl.run" . }}
          {{- end }}
          {{- include "fabric-fl.environment" . | nindent 10 }}
          resources: {{ toJson $resources }}
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            {{- if .Values.data }}
            - {name: data, mountPath: /data, readOnly: true}
            {{- end }}
            - {name: state, mountPath: /state}
            - {name: temporary, mountPath: /tmp}
            {{- if $isStanding }}
            - {name: assignments, mountPath: /assignments, readOnly: true} # With a subPath, changes would not arrive.
            {{- end }}
            {{- if .Values.monitorCertificate }}
            - {name: monitor-tls, mountPath: /monitor-tls, readOnly: true}
            {{- end }}
            {{- if .Values.companyCA }}
            - {name: company-ca, mountPath: /company-ca, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- if has "store" .Values.parts }}
        - name: store
          {{- include "fabric-fl.container" . | nindent 10 }}
          command: ["fabric-fl", "store", "serve"]
          args: ["--listen", "0.0.0.0:7053", "--tls-cert", "/tls/tls.crt", "--tls-key", "/tls/tls.key"]
          ports:
            - {name: store, containerPort: 7053}
          # It listens only after the peer has listed the members, so a liveness probe would restart it during outages.
          readinessProbe: {tcpSocket: {port: store}, timeoutSeconds: 5}
          {{- include "fabric-fl.environment" . | nindent 10 }}
          {{- include "fabric-fl.partResources" .Values.store | nindent 10 }}
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            - {name: state, mountPath: /state, readOnly: true}
            - {name: store-tls, mountPath: /tls, readOnly: true}
            {{- if .Values.companyCA }}
            - {name: company-ca, mountPath: /company-ca, readOnly: true}
            {{- end }}
        {{- end }}
        {{- if has "blobs" .Values.parts }}
        - name: blobs
          image: nginxinc/nginx-unprivileged:stable-alpine
          ports:
            - {name: http, containerPort: 8080}
          {{- include "fabric-fl.leastPrivilege" . | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /usr/share/nginx/html, subPath: blobs, readOnly: true}
            - {name: served, mountPath: /tmp}
        {{- end }}
      volumes:
        - name: organisation
          secret:
            secretName: {{ $organisation }}
            defaultMode: 0440
            items:
              - {key: connection.json, path: connection.json}
              - {key: participant.json, path: participant.json}
              - {key: cert.pem, path: msp/signcerts/cert.pem}
              - {key: priv_sk, path: msp/keystore/priv_sk}
        {{- with .Values.data }}
        - name: data
          persistentVolumeClaim: {claimName: {{ quote . }}, readOnly: true}
        {{- end }}
        - name: temporary
          emptyDir: {}
        {{- if $isStanding }}
        - name: assignments
          configMap: {name: {{ $organisation }}-assignments}
        {{- end }}
        {{- with .Values.monitorCertificate }}
        - name: monitor-tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.companyCA }}
        - name: company-ca
          configMap:
            name: {{ quote .configMap }}
            items:
              - {key: {{ .key | default "ca.crt" | quote }}, path: ca.crt}
        {{- end }}
        {{- if has "store" .Values.parts }}
        - name: store-tls
          secret: {secretName: {{ $organisation }}-store, defaultMode: 0440}
        {{- end }}
        {{- if has "blobs" .Values.parts }}
        - name: served
          emptyDir: {}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  serviceName: {{ $organisation }}-blobs # Kubernetes lets no upgrade change this.
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: {{ .Values.storage }}}
        {{- include "fabric-fl.ifSet" (dict "storageClassName" .Values.storageClass) | nindent 8 }}
{{- if $isStanding }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $organisation }}-assignments
data:
  assignments.yaml: {{ toJson .Values.assignments }}
{{- end }}
