"""Models and data that are plain arrays, of numpy or of another library, also in nested lists and dicts."""
