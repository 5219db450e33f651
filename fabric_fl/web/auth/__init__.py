"""Log-in, sessions, passkeys and roles of the web interface."""
