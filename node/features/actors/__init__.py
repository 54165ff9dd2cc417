"""Actors: stateful programs that are replicated on several nodes, their hosts."""
