"""`make docs`: the site of the pages in docs/, with the reference and the files to which the pages link."""
