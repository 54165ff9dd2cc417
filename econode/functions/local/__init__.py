"""Runs calls and checks in processes of the buyer's own machine."""
