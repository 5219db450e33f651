"""Hyperledger Fabric for Python: a Gateway client, a chaincode runtime, a development network and shared modules."""
