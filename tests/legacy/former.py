"""Helpers for tests that use today's code as a program for an earlier release would."""

import importlib
import warnings
from operator import attrgetter

import pytest


def take(target):
    """Import `module:name` by its former name, without the warning about the import."""
    module, _, path = target.partition(":")
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        return attrgetter(path)(importlib.import_module(module))


def old(use):
    """The result of `use()`, which must give a DeprecationWarning that points at it."""
    with pytest.warns(DeprecationWarning, match=" now ") as caught:
        result = use()
    assert {each.filename for each in caught} == {use.__code__.co_filename}
    return result
