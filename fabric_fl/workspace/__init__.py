"""The workspace: an organisation's local store of users, data tables, draft questions, approvals and jobs."""
