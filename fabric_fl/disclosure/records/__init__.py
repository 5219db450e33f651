"""Prevent differencing attacks: keep two tasks with secure aggregation from differing in only a few records."""
