"""The fabric-fl chaincode: the smart contract that runs federated learning and records each global model's hash.

Its entry point is `dispatching.dispatch`, a pure function of the state, the caller and the call's arguments.
"""
