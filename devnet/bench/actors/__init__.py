"""`econode bench actors`: calls of actors on real nodes, beside other ways to keep a counter."""
