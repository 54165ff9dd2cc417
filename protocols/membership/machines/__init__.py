"""One owner's machines: the signed records that say which they are, and their messages."""
