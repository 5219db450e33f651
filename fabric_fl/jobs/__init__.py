"""One organisation's part in a round: it trains, validates and settles, and keeps a journal of what it has done."""
