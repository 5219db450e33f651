"""Keep the difference of two results from revealing a record (`records`) or a member's update (`sums`)."""
