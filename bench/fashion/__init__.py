"""A whole job on Fashion-MNIST, with fabric-fl and with other frameworks: `python -m bench.fashion`."""
