"""Invitations: credits for newcomers, and joining or founding a network."""
