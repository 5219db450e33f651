"""Making tasks: from a file to the ledger, with the data counted and the model published."""
