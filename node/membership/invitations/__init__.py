"""Inviting new nodes to a network, joining one, and founding one.

An invitation is a temporary account with credits for the newcomer. `service` funds it and writes
its key into a line of text; `book` remembers it, and takes unclaimed credits back. On the
newcomer's machine, `genesis` fetches the network's definition and `claim` collects the credits.
`commands` holds `econode up`, `invite`, `join` and `down`.
"""
