"""What clients and nodes must encode alike: packs, lists of files, scripts and actors' values."""
