"""Polls: accounts decide a question by signed, public ballots.

`service.py` opens polls, and publishes this node's ballot in its own signed log. Members take turns
as the representative (`representative.py`), which submits published ballots to the committee in
bulk. If none does so in time, the voter submits its ballot itself. `views.py` reads the tallies.
"""
