"""Hyperledger Fabric for Python: client, chaincode, a network for tests, and what they share."""

from hlf import import_aliases
from hlf._moved import MOVED

import_aliases.install(MOVED)
