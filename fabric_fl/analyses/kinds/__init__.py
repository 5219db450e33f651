"""The `Analysis` of each kind, and the sentences that several kinds share."""
