"""Tests of environments, and of the sandbox for native code."""
