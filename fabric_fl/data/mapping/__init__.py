"""Match a file's columns to a schema, or draft a schema from a file."""
