"""Tests of the environments that come along with commands."""
