"""Ratings: publishes this buyer's experience of direct work, and ranks sellers by everyone's."""
