"""Tests of the container for buyers' commands."""
