"""Turn an analyst's question into a task file."""
