"""A buyer with a virtual environment and a package index of its own."""

import pytest

from tests.environments.sides import Buyer
from tests.features.native.conftest import index

__all__ = ["index"]


@pytest.fixture
def buyer(tmp_path, index):
    return Buyer(tmp_path / "my project", index)
