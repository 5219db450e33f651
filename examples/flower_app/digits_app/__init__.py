"""A Flower App that learns to read handwritten digits. Nothing in it is particular to fabric-fl."""
