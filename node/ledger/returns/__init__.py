"""The return flow: a seller pays a share of its surplus back to its buyers each day, so that
credits do not pile up at the largest machine. `protocols.ledger.returns` plans the sums."""
