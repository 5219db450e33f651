"""Descriptive statistics: means, quantiles, correlations, and tables of characteristics by group (Table 1)."""
