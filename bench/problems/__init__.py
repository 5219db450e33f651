"""Measure how often a task's problems name a member with a mistake, and how often an honest one."""
