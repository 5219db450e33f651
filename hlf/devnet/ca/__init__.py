"""Devnet's certificate authority (CA), which issues an organisation's certificates through Fabric CA's REST API."""
