"""The coordinator in a browser, and the same for programs.

Needs the extra `fabric-fl[web]`. What a page shows comes from the copy of the ledger alone (`ledger.mirror`), so
that any number of these may run, and none holds anything that is lost with it.
"""
