"""Compare a global model with one that an organisation trains only on its own data."""
