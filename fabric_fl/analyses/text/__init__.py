"""Sentences about an analysis: its plan, its headline, and the methods section of a paper."""
