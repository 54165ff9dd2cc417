"""The project that the devnet and the README send through `econode exec`."""
