"""Descriptive statistics: means, quantiles, correlations and Table 1."""
