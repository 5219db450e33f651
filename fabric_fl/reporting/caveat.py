"""The warning shown with verified results: verification does not prove that organisations sent correct numbers."""

NOT_PROVEN = "This does not prove that each organisation sent correct numbers."
