"""Skips these tests where bubblewrap itself does not work."""

import pytest

from tests.sandbox.containers import running
from tests.sandbox.containers.images import make_system
from tests.sandbox.containers.running import require_containers


@pytest.fixture(scope="package", autouse=True)
def _require_bubblewrap():
    require_containers()


@pytest.fixture(scope="package")
def image(tmp_path_factory):
    return make_system(tmp_path_factory.mktemp("image"))


@pytest.fixture(params=["on the host", "in an image", "in the buyer's system"])
def either_system(request, monkeypatch):
    if request.param == "in an image":
        monkeypatch.setattr(running, "IMAGE", request.getfixturevalue("image"))
    if request.param == "in the buyer's system":
        monkeypatch.setattr(running, "SYSTEM", request.getfixturevalue("image"))
