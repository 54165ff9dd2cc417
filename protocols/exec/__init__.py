"""The decisions about commands: a seller's bids, and the placing of sweeps and chains."""
