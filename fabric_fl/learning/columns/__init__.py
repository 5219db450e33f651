"""The common count, mean and deviation of each column: an organisation's values, and the totals that it sends."""
