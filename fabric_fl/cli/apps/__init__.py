"""Commands that write or run a project folder."""
