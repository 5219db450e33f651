"""The tasks that accompany one on tables: the initial counts before it, and the benefit after it."""
