"""Hyperledger Fabric for Python: a Gateway client, a chaincode runtime, a development network and shared modules."""

from hlf import import_aliases
from hlf._moved import MOVED

import_aliases.install(MOVED)
