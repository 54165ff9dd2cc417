"""Rules of general auctions, which any account may open, and of coordination variables.

`dispatch` routes an operation to `phases` (opening, cancelling), `bids` or `solutions`. When
bidding ends, `results` finds the winners and `deliveries` settles the payments. `variables` uses
these auctions to sell the right to set a shared value.
"""
