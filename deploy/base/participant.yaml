# An organisation's standing participant and its store. docs/kubernetes.md lists the Secrets and the claim that they need.
apiVersion: v1
kind: ConfigMap
metadata:
  name: org1-assignments
data:
  assignments.yaml: |
    schema: 1
    assignments: [] # docs/participant.md describes the entries.
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: org1-participant
  labels: {app: org1-participant}
spec:
  serviceName: org1-blobs # Kubernetes lets no upgrade change this.
  replicas: 1 # Two participants must never share a private folder.
  selector:
    matchLabels: {app: org1-participant}
  template:
    metadata:
      labels: {app: org1-participant}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      shareProcessNamespace: true
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # The participant writes to its organisation's folder, but a Secret is read-only.
        - name: folder
          image: &image fabric-fl:0.5.0
          command: ["/bin/sh", "-c", "mkdir -p /state/organisation && ln -sf /organisation/* /state/organisation"]
          resources: &resources
            requests: {cpu: "1", memory: 2Gi}
          securityContext: &least
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            - {name: state, mountPath: /state}
      containers:
        - name: participant
          image: *image
          command: ["fabric-fl", "participant", "serve"]
          args: ["--assignments=/assignments/assignments.yaml", "--monitor=0.0.0.0:9686"]
          env: &environment
            - {name: FABRIC_FL_PROFILE, value: /state/organisation}
          ports:
            - {name: monitor, containerPort: 9686}
          startupProbe:
            httpGet: &health {path: /healthz, port: monitor, scheme: HTTP}
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 60
          readinessProbe: {httpGet: *health, timeoutSeconds: 5}
          livenessProbe: {httpGet: *health, timeoutSeconds: 5, failureThreshold: 12}
          resources: *resources
          securityContext: *least
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            - {name: data, mountPath: /data, readOnly: true}
            - {name: state, mountPath: /state}
            - {name: temporary, mountPath: /tmp}
            - {name: assignments, mountPath: /assignments, readOnly: true}
        - name: store
          image: *image
          command: ["fabric-fl", "store", "serve"]
          args: ["--listen", "0.0.0.0:7053", "--tls-cert", "/tls/tls.crt", "--tls-key", "/tls/tls.key"]
          env: *environment
          ports:
            - {name: store, containerPort: 7053}
          readinessProbe: {tcpSocket: {port: store}, timeoutSeconds: 5}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext: *least
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            - {name: state, mountPath: /state, readOnly: true}
            - {name: store-tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: organisation
          secret:
            secretName: org1
            defaultMode: 0440
            items:
              - {key: connection.json, path: connection.json}
              - {key: participant.json, path: participant.json}
              - {key: cert.pem, path: msp/signcerts/cert.pem}
              - {key: priv_sk, path: msp/keystore/priv_sk}
        - name: data
          persistentVolumeClaim: {claimName: org1-data, readOnly: true}
        - name: temporary
          emptyDir: {}
        - name: assignments
          configMap: {name: org1-assignments}
        - name: store-tls
          secret: {secretName: org1-store, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
---
# Where the other members read your blobs.
apiVersion: v1
kind: Service
metadata:
  name: org1-store
spec:
  selector: {app: org1-participant}
  publishNotReadyAddresses: true
  ports:
    - {name: store, port: 7053, targetPort: store}
