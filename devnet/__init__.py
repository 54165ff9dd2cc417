"""The devnet, a test network of real node processes on one machine, and the project's test tools.

`orchestrator` runs a devnet in steps. `manifest` lists its nodes, `founding` creates their homes,
`processes` starts them and `workload` gives them a job. Then `ledger_files` reads their ledgers,
`invariants` checks those, and `summary` reports the result. The subpackages hold benchmarks,
simulators, fault injection, dishonest nodes, experiments, the soak test and test vectors.
"""
