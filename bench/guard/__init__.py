"""What the guard against overlong updates stops, and what it costs honest members."""
