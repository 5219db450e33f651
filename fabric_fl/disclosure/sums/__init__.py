"""Find the sums on the ledger whose differences would reveal an organisation's update or a person's record."""
