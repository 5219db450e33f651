"""The initial counts: the task before one on tables, which sums a histogram of each column."""
