"""One regression over columns that different organisations hold, none of which anybody else reads.

docs/crossing-protocol.md is the protocol: what is written there gives the same bytes here. Importing this loads numpy,
cryptography, `fabric_fl.data` and `fabric_fl.analyses`.
"""
