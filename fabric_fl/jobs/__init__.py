"""Jobs: an organisation's process that trains, validates and settles a task's rounds, and its crash journal."""
