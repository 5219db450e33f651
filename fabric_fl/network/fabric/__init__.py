"""Run a network on Hyperledger Fabric's programs, with all configuration generated from consortium.yaml."""
