"""History: the newest tasks and auctions, and the log entries about each."""
