"""The problems that only an organisation's own job and folder show, and not the ledger."""
