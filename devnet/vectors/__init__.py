"""Generates and verifies the protocol's test vectors, for other implementations.

`generate` makes the files from fixed seeds, and `verify` checks any such files with Econode's own
code. docs/spec/protocol.md specifies the bytes, and tests/vectors/README.md the files' layout.

This folder also holds the commands (`cli`, `coverage`), the files' format (`form`, `cases`,
`flags`, `diagnostic`) and the generator of the schema (`cddl`). The rest is grouped by subject:

- `generators/`: the vectors for each part of the protocol.
- `fixtures/`: the keys, samples and faulty encodings from which vectors are built.
- `scenarios/`: sequences of ledger operations in a small committee.
- `traces/`: cases of several steps, for consensus and the ledger's rules.
- `checks/`: the checks that `verify` applies to each vector.
"""
