"""The members' store: an HTTPS server for an organisation's blobs, which only present members can read."""
