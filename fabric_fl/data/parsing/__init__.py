"""Parse headers and cells into numbers, dates, units and categories."""
