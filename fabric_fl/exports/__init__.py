"""Model files for others: `writing` saves a committed model with its receipt, and `verification` checks such a file."""
