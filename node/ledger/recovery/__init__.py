"""Recovery after a restore from backup, and detection of splits of the ledger.

A committee's only member that was restored orders nothing until it has fetched the newer batches
that its partners hold. A split means two validly signed histories of one committee: `splits.py`
finds it, and `record.py` stores it until the owner decides. `genesis.py` gives the genesis to an
account that has only its key left.
"""
