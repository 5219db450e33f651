"""Decide how long a job waits for other organisations, and whose turn it is to act."""
