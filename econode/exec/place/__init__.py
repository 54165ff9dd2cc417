"""Stage 2: ranks the sellers' bids, and finds the `Candidate`s that can run the command."""
