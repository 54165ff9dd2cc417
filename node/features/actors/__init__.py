"""Actors: stateful programs that are replicated on several hosts."""
