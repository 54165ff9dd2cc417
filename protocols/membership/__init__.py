"""Invitations, applications for a seat, a member's votes on them, and one owner's machines."""
