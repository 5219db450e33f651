"""One `Analysis` class per kind of analysis, which describes its plan and result in words, and shared phrases."""
