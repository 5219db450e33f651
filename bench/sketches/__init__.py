"""Measure what sketches of masked updates pay and what they reveal, beside plain and masked tasks."""
