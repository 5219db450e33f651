"""The first generation of analyses, whose options have no version `v`. Their tasks must stay readable."""
