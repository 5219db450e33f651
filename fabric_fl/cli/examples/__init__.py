"""The code that runs the demonstrations of `fabric-fl example` on a local network."""
