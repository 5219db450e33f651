{{- if has "contract" .Values.parts }}
# The organisation's process of the contract, which its peers call.
apiVersion: apps/v1
kind: Deployment
{{ include "fabric-fl.workload" (dict "Values" .Values "name" "contract") }}
      containers:
        - name: contract
          {{- include "fabric-fl.container" (dict "Values" .Values "image" (.Values.contract).image) | nindent 10 }}
          command: ["fl-chaincode"]
          env:
            - name: CHAINCODE_ID
              valueFrom: {secretKeyRef: {name: {{ .Values.organisation }}-contract, key: package-id}}
            - name: FL_CONSORTIUM
              valueFrom: {secretKeyRef: {name: {{ .Values.organisation }}-contract, key: consortium}}
            - {name: CHAINCODE_SERVER_ADDRESS, value: "0.0.0.0:9999"}
            - {name: CHAINCODE_TLS_KEY, value: /tls/server.key}
            - {name: CHAINCODE_TLS_CERT, value: /tls/server.crt}
            - {name: CHAINCODE_CLIENT_CA_CERT, value: /tls/ca.crt}
          ports:
            - {name: grpc, containerPort: 9999}
          readinessProbe:
            tcpSocket: {port: grpc}
          {{- include "fabric-fl.partResources" .Values.contract | nindent 10 }}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret:
            secretName: {{ .Values.organisation }}-contract
            defaultMode: 0440
            items:
              - {key: server.key, path: server.key}
              - {key: server.crt, path: server.crt}
              - {key: ca.crt, path: ca.crt}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Values.organisation }}-contract
spec:
  selector: {app: {{ .Values.organisation }}-contract}
  ports:
    - {name: grpc, port: 9999, targetPort: grpc}
{{- end }}
