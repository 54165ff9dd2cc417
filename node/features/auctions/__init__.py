"""General auctions: opening them, bidding, solving bundles and delivering goods."""
