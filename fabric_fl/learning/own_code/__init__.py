"""Tasks that hold only weights, which each organisation trains with its own code."""
