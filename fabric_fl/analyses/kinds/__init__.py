"""The classes that describe each type of analysis in words (plan, result and methods), and their shared phrases."""
