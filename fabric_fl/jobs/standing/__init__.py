"""The standing participant: one process that runs a job for each task to which its organisation has agreed."""
