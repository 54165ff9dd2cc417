"""The dashboard shows the log of a detached command."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from devnet.bench.jobs.lab import Lab
from node.home.folder import Home
from tests.browser.conftest import require_browser
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.features.programs.test_on_nodes import User


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    require_browser()
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["buyer", "seller"])) as lab:
        lab.pair()
        yield SimpleNamespace(lab=lab, nodes=[SimpleNamespace(home=Home(lab.folder / "buyer"))])


@pytest.mark.full
def test_the_log_is_shown_as_text(network, open_page, tmp_path):
    job = User(network.lab, tmp_path).sh("printf '<b>epoch %s' 1; sleep 999", "--detach")[0]
    page = open_page()
    page.get_by_placeholder("Find an id").fill(job.strip())
    page.keyboard.press("Enter")
    page.locator("pre", has_text="<b>epoch 1").wait_for()
