"""Listings: offers of direct work that travel in the peers' logs, and need no committee."""
