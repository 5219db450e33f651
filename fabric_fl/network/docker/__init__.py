"""Run a network's programs in containers, with Docker Compose instead of supervisord."""
