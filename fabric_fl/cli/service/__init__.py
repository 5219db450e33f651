"""The commands that keep a site running: `participant serve`, `participant prometheus` and `network service`."""
