"""The code with which an organisation takes part in a statistical analysis: it selects records and sends totals."""
