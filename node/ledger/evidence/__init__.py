"""Evidence: proofs that a node or a committee signed two contradictory statements.

`service.py` lists the cases that this node knows, and exports them as files. It passes submitted
evidence on to peers, and to the committee that can punish the offender. `files.py` verifies an
evidence file offline.
"""
