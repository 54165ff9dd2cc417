"""Webhooks: the node posts events from a committee's log to URLs that its owner has registered.

`book.py` runs one courier (`courier.py`) for each webhook. The courier reads the log, sends each
event with `post.py`, and saves its position in `store.py`.
"""
