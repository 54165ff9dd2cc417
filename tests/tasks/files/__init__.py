"""Tests of the files that tasks name."""
