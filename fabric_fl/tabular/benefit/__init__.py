"""The benefit of a task: compare the common model with each organisation's own."""
