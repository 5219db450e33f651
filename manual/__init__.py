"""What `make docs` adds to the pages in docs/: the reference, and the files to which the pages link."""
