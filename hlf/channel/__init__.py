"""A channel's configuration, policies and transaction validation."""
