"""Seats: the founder of a small committee decides who becomes a member."""
