# The organisation's process of the contract, which its peers call.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: org1-contract
  labels: {app: org1-contract}
spec:
  replicas: 1
  selector:
    matchLabels: {app: org1-contract}
  template:
    metadata:
      labels: {app: org1-contract}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: contract
          image: fabric-fl:0.11.0
          command: ["fl-chaincode"]
          env:
            - name: CHAINCODE_ID
              valueFrom: {secretKeyRef: {name: org1-contract, key: package-id}}
            - name: FL_CONSORTIUM
              valueFrom: {secretKeyRef: {name: org1-contract, key: consortium}}
            - {name: CHAINCODE_SERVER_ADDRESS, value: "0.0.0.0:9999"}
            - {name: CHAINCODE_TLS_KEY, value: /tls/server.key}
            - {name: CHAINCODE_TLS_CERT, value: /tls/server.crt}
            - {name: CHAINCODE_CLIENT_CA_CERT, value: /tls/ca.crt}
          ports:
            - {name: grpc, containerPort: 9999}
          readinessProbe:
            tcpSocket: {port: grpc}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret:
            secretName: org1-contract
            defaultMode: 0440
            items:
              - {key: server.key, path: server.key}
              - {key: server.crt, path: server.crt}
              - {key: ca.crt, path: ca.crt}
---
apiVersion: v1
kind: Service
metadata:
  name: org1-contract
spec:
  selector: {app: org1-contract}
  ports:
    - {name: grpc, port: 9999, targetPort: grpc}
