"""Turn an analyst's research question about a table into a task file for a federated analysis."""
