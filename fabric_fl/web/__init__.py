"""The web interface and its JSON API.

Needs the extra `fabric-fl[web]`. Pages read the ledger only through its local copy (`ledger.mirror`), so any number of
servers may run, and none holds ledger state that would be lost with it.
"""
