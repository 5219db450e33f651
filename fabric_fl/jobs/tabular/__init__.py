"""What a job does only with a table: check its plan and counts, and compare the global model with a local one."""
