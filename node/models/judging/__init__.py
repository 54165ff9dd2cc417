"""Judges the answers that this node buys, and steers requests by the sellers' records.

A `watch` follows one request, and lets `steering` narrow its sellers. After the client has its
answer, the `reviewer` looks for `faults` in it, and may have a `check` repeat parts of it at other
copies. A `record` has the rules for the results, and `record_book` stores them.
"""
