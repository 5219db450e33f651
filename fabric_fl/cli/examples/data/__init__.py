"""Worked examples, most on public data: `fabric-fl example --help` lists them."""
