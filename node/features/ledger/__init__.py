"""Upkeep of the ledger and its credits. The ledger itself is in `node/ledger/`.

`recovery` and `successor` bring a network back after a restore, a split or a lost quorum, and
`evidence` handles proofs of cheating. `growth` forms further committees, `crossings` moves credits
between them, and `returns` pays a seller's surplus back to its buyers.

These features may import every group except `extras`.
"""
