"""`econode bench floods`: honest users beside misbehaving peers."""
