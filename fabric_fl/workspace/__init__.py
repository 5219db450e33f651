"""An organisation's local users, tables, drafts and approvals."""
