"""The patches that make the newer release, which only long tests run, fit today's source."""

import ast

import pytest

from tests.system.newer import PATCHES, read_patched


@pytest.mark.parametrize("name", PATCHES)
def test_each_patch_fits(name):
    assert ast.parse(read_patched(name)).body
