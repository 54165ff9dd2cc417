"""Calls that go straight to a seller, and are paid from a tab."""
