# One organisation takes part in one task. What the file needs stands in docs/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: org1-participant
  labels: {app: org1-participant}
spec:
  serviceName: org1-blobs
  replicas: 1 # never two on one private folder
  selector:
    matchLabels: {app: org1-participant}
  template:
    metadata:
      labels: {app: org1-participant}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10 # it may be ended at any moment, and goes on where it was
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: participant
          image: fabric-fl:0.4.0
          # a StatefulSet starts again whatever ends, so the pod of a task that has ended stays until the next one
          command: ["/bin/sh", "-c", 'fabric-fl participant run --wait "$@" && exec sleep infinity', "participant"]
          args: ["cancer", "--data", "/data/patients.csv"]
          env:
            - {name: FABRIC_FL_PROFILE, value: /organisation}
          resources:
            requests: {cpu: "1", memory: 2Gi}
          securityContext: &least
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: organisation, mountPath: /organisation, readOnly: true}
            - {name: data, mountPath: /data, readOnly: true}
            - {name: state, mountPath: /state}
            - {name: temporary, mountPath: /tmp}
        - name: blobs
          image: nginxinc/nginx-unprivileged:stable-alpine
          ports:
            - {name: http, containerPort: 8080}
          securityContext: *least
          volumeMounts:
            - {name: state, mountPath: /usr/share/nginx/html, subPath: blobs, readOnly: true}
            - {name: served, mountPath: /tmp}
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
        - name: served
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: state # the journals and keys of `private`, and `blobs`
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
---
# Where the other organisations read what this one publishes, behind TLS of your own.
apiVersion: v1
kind: Service
metadata:
  name: org1-blobs
spec:
  selector: {app: org1-participant}
  ports:
    - {name: http, port: 80, targetPort: http}
