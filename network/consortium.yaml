# Who takes part. The only file that an operator edits: `fabric-fl network up` renders everything else from it.
schema: 1

channel: fl

# Who must endorse a transaction: majority, all, any, or a signature policy in Fabric's words,
# such as OutOf(2, 'Org1MSP.peer', 'Org2MSP.peer', 'Org3MSP.peer').
endorsement: majority

# When a block is cut. timeout_ms 0: as soon as the committer is idle.
batch:
  max_messages: 500
  max_bytes: 103809024
  preferred_bytes: 2097152
  timeout_ms: 0

# Any supported version of Fabric starts. Name the versions to choose what `fabric-fl network install` downloads, which
# images Docker runs, and the channel's capabilities. Programs of an older minor version are then rejected.
# fabric:
#   version: 3.1.5
#   ca: 1.5.21

# Addresses are host:port and mean the same on every machine; localhost is for a network on one.
# Port 0 takes any free one and keeps it.
orderers:
  - localhost:7050

organisations:
  - name: org1
    msp_id: Org1MSP
    peers:
      - localhost:7051
    ca: localhost:7054
    chaincode: localhost:7052

  - name: org2
    msp_id: Org2MSP
    peers:
      - localhost:7061
    ca: localhost:7064
    chaincode: localhost:7062

  - name: org3
    msp_id: Org3MSP
    peers:
      - localhost:7071
    ca: localhost:7074
    chaincode: localhost:7072
