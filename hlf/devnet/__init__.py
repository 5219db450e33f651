"""Devnet: a development network in one process that implements Hyperledger Fabric's protocols on loopback."""
