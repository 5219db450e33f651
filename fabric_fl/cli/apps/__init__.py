"""Commands for a project folder, such as a Flower App."""
