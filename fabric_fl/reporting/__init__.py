"""Sentences and summaries for users: a task's progress, next steps, payments, and who can read what."""
