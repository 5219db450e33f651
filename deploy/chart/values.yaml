# The image that deploy/Dockerfile builds, in your own registry.
image: fabric-fl:0.11.0
imagePullPolicy: ""
imagePullSecrets: [] # [{name: registry}]

# The Secret with the organisation's files. All names start with it.
organisation: org1
# The text of the standing participant's assignments: --set-file assignments=assignments.yaml
assignments: null
# The claim of the volume that is mounted read-only at /data; "" for none.
data: org1-data
# The volume at /state, for keys, journals, approvals and blobs. Neither value can change later.
storage: 50Gi
storageClass: "" # the cluster's default
# What else runs: store (from which the other members read), contract (the process that your peers call).
parts: []

# For the participant. By default, it requests 1 CPU and 2Gi.
resources: {}
extraVolumes: []
extraVolumeMounts: []
# A TLS Secret for the port `monitor`. Without one, other pods cannot read /metrics.
monitorCertificate: ""

# For the participant and the store.
env: [] # [{name: https_proxy, value: "http://proxy.example:3128"}]
envFrom: [] # [{secretRef: {name: bucket}}]
# A ConfigMap with your company's certificate authorities in PEM, which SSL_CERT_FILE then names.
companyCA: {} # {configMap: company-ca, key: ca.crt}

# By default, the store and the contract each request 100m CPU and 128Mi.
store:
  resources: {}
  service: {} # {type: LoadBalancer, port: 443, annotations: {}, loadBalancerSourceRanges: []}; by default ClusterIP, 7053
contract:
  image: "" # by default `image`. Name the present one here while you upgrade the jobs first.
  resources: {}

# For all pods.
annotations: {} # of the StatefulSet and the Deployment
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
serviceAccountName: ""
# Replaces the user and group 65532. If the cluster assigns them, as OpenShift does, set {runAsNonRoot: true}.
podSecurityContext: {}

# Who may connect to `store`, `monitor` and `contract`, each as the `from` of a NetworkPolicy.
# If you name any of them, the other ports are closed.
networkPolicy: {} # {store: [{ipBlock: {cidr: 192.0.2.0/24}}]}

# Values of earlier releases still work. Without `assignments`, the pod takes part in one task: `run` has the arguments of
# `fabric-fl participant run`, by default [cancer, --data, /data/patients.csv]. The part `blobs` serves the blobs with
# nginx, to anyone who can connect.
