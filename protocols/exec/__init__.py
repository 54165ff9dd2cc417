"""The rules for runs at a seller: their queue, their prices, and the dealing of sweeps."""
