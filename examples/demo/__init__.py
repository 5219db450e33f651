"""The demo: seven botanic gardens train one model. One is careless, and a forged ledger fails the audit."""
