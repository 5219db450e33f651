apiVersion: v2
name: fabric-fl
description: An organisation takes part in federated learning on an existing channel of Hyperledger Fabric.
type: application
version: 0.11.0
appVersion: 0.11.0
