"""A buyer with a virtual environment and a package index of its own."""

import pytest

from tests.exec.environments.sides import Buyer
from tests.functions.native.conftest import index

__all__ = ["index"]


@pytest.fixture
def buyer(tmp_path, index):
    return Buyer(tmp_path / "my project", index)
