"""A seller's copies of buyers' systems: their listings, and the files that have arrived."""
