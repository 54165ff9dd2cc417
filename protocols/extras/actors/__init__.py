"""Actors: named programs with a state and a mailbox, replicated on several hosts.

Actors are replicated in groups. One host, the holder, runs a group; `holder.py` and `replica.py`
keep the hosts' copies equal by Paxos, with fencing tokens from the ledger as ballots. `mailroom.py`
turns messages into changes of those copies, `calls.py` finds the holder for a caller, and `host.py`
puts them together for one node. The rules are in docs/spec/protocol-actors.md.
"""
