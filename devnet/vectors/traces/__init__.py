"""Makes and replays test traces: cases of several steps, for consensus and the ledger's rules."""
