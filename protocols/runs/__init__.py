"""The rules for runs at a seller: their states, their queue, and the messages about that queue."""
