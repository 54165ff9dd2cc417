"""Shared memory: signed notes in spaces that several owners share, and that each searches locally.

A space is a set of notes with a roster of members. Each author appends entries to signed logs; an
entry lists notes by digest, and their bodies (the contents) are stored apart, so that they can be
erased.

Entries come from this node (`writer`) or from peers (`exchange`), and are stored by `logs`. `fold`
derives which notes are live, and `index` indexes their words. `finder` answers reads and searches,
which `ranking` orders.

`meaning/` adds search by an embedding model.
"""
