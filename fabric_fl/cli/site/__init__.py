"""Commands that operate a site: its service, standing participant, backups and orderer."""
