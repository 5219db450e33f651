"""Convert training data to validated arrays, and split off held-out records."""
