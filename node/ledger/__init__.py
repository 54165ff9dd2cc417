"""The node's ledger database (SQLite): committees' logs, snapshots, peers' logs and local notes.

An executed batch becomes table rows (`rows`) and updates of derived tables (`projections`), which
`ledger` queues and writes. `reader` and `history` query the database, and `served` reads batches
for peers that catch up. At the start, `opening` checks the file and `replay` rebuilds each
committee's state.

`audit/` verifies and prunes the file, and `light/` replaces it on a light node. `recovery/` and
`successor/` bring a network back after a restore, a split or a lost quorum, and `evidence/` handles
proofs of cheating. `growth/` forms further committees, `crossings/` moves credits between them, and
`returns/` pays a seller's surplus back to its buyers.
"""
