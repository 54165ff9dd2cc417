"""The commands that read, verify, back up and recover a ledger: `ledger`, `proof` and `trace`."""
