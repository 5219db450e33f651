"""The original implementations of the analyses, which are kept so that old tasks can still be read.

These first-generation analyses have no version `v` in their options.
"""
