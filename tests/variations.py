"""Divides a test's parameters between CI and the full suite."""

import pytest


def keep_in_ci(values, kept):
    """`values` as parameters, of which all but `kept` have the marker `full`."""
    assert set(kept) <= set(values)
    return [x if x in kept else pytest.param(x, marks=pytest.mark.full) for x in values]
