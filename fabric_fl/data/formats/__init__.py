"""Read and write the file formats of tables: delimited text, spreadsheet workbooks and folders of NumPy files."""
