"""The escrow from which calls are paid."""
