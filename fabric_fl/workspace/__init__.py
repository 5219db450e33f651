"""The workspace: an organisation's local store of users, data tables, draft analyses, approvals and jobs."""
