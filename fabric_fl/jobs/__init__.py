"""Run a job: the process in which one organisation trains, validates and settles the rounds of a task."""
