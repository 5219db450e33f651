"""Disclosure control: keep two masked tasks from differing in only a few records."""
