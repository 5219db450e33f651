"""Read and write file formats: delimited text, workbooks, arrays and packed folders."""
