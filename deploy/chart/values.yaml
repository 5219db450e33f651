# The image that deploy/Dockerfile makes, in your own registry.
image: fabric-fl:0.4.0
# The Secret with the organisation's files; also the beginning of all names.
organisation: org1
# What `fabric-fl participant run` is told: the task, the data, how to read them.
run: [cancer, --data, /data/patients.csv]
# The claim of the volume that /data shows, read-only.
data: org1-data
# For the journals, and for blobs that do not go into a bucket.
storage: 50Gi
# What else runs: blobs (a web server from which the others read), contract (the process that the own peers call).
parts: []
