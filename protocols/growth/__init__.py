"""Decides when further committees are formed, and which of them workers and buyers use.

Nothing here is ordered: each decision is an operation that the owner could have submitted by hand.
docs/adr/0062 gives the reasons.
"""
