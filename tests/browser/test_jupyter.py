"""Real JupyterLab at an untrusted partner, used in a browser through `exec --port`."""

import json
import os
import subprocess
import venv
from contextlib import closing

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.manifest import choose_ports
from econode.machine.package_index import find_uv
from node.home.folder import Home
from tests.browser.conftest import DESK, require_browser
from tests.exec.test_on_nodes import User
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]  # it downloads JupyterLab

WAIT_S = 180
JUPYTER = (
    *("jupyter", "lab", "--no-browser", "--IdentityProvider.token=secret"),
    # With these three, JupyterLab asks no public server.
    "--LabApp.news_url=None",
    "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate",
    "--LabApp.extension_manager=readonly",
)
NOTEBOOK = {
    "cells": [],
    "metadata": {"kernelspec": {"name": "python3", "display_name": "Python 3"}},
    "nbformat": 4,
    "nbformat_minor": 5,
}
READ = "url => fetch(url, {credentials: 'include'}).then(() => 'read', () => 'refused')"
WRITE = """url => { fetch(url, {
    method: 'POST', mode: 'no-cors', credentials: 'include', body: '{"name":"page","may":"read"}'
}).catch(() => {}) }"""


@pytest.fixture
def lab(tmp_path):
    require_browser()
    environment = tmp_path / "environment"
    venv.create(environment, symlinks=True)
    install = [find_uv(), "pip", "install", "--python", environment, "jupyterlab==4.7.0"]
    result = subprocess.run(install, capture_output=True, text=True, check=False)
    if result.returncode:
        pytest.skip(f"JupyterLab cannot be installed: {result.stderr}")
    with closing(Lab(tmp_path, ["buyer", "seller"])) as lab:
        lab.pair()
        yield lab


@pytest.fixture
def user(lab):
    user = User(lab, lab.folder / "project")
    user.folder.mkdir()
    # The buyer must find its packages in the index that they came from.
    settings = ("UV_", "PIP_", "SSL_")
    user.variables |= {key: value for key, value in os.environ.items() if key.startswith(settings)}
    yield user
    for process in user.processes:
        with process:
            process.kill()


@pytest.fixture
def context(browser):
    with browser.new_context(viewport=DESK) as context:
        context.set_default_timeout(WAIT_S * 1000)
        yield context


def start_jupyter(user, port, log):
    with log.open("wb") as file:
        process = user.start("exec", "-y", "--port", f"{port}:8888", "--", *JUPYTER, stderr=file)

    def is_serving():
        assert process.poll() is None, log.read_text()
        return "is running at" in log.read_text()

    wait_until(is_serving, "JupyterLab serves", WAIT_S)
    return process


def run_cell(page, source):
    editor = page.locator(".jp-Notebook .cm-content").last
    editor.click()
    editor.fill(source)
    editor.press("Shift+Enter")


def wait_output(page, text):
    page.locator(".jp-OutputArea-output", has_text=text).wait_for()


def choose_in_file_menu(page, command):
    page.get_by_role("menuitem", name="File", exact=True).click()
    page.locator(f'.lm-Menu [data-command="{command}"]').click()


def check_page_cannot_use_node(lab, page):
    """The owner is signed in to the dashboard, since all ports of a host share their cookies."""
    home = Home(lab.folder / "buyer")
    with page.context.new_page() as dashboard:
        dashboard.goto(home.find_dashboard())
        dashboard.wait_for_selector("#link.good")
        url = f"{home.load_info().api_url}/v1/tokens"
        assert page.evaluate(READ, "/api") == "read"
        assert page.evaluate(READ, url) == "refused"
        with page.expect_response(url) as response:
            page.evaluate(WRITE, url)
        assert response.value.status in (401, 403)
        assert home.load_token() not in json.dumps(page.context.cookies())


def test_a_kernel_outlasts_an_outage_and_its_notebook_comes_home(lab, user, context):
    notebook = user.folder / "study.ipynb"
    notebook.write_text(json.dumps(NOTEBOOK))
    log = lab.folder / "exec.log"
    (port,) = choose_ports(1)
    process = start_jupyter(user, port, log)
    page = context.new_page()
    page.goto(f"http://127.0.0.1:{port}/lab/tree/study.ipynb?token=secret")
    page.get_by_text("| Idle").wait_for()
    run_cell(page, "kept = 6 * 7; print('before', kept)")
    wait_output(page, "before 42")
    check_page_cannot_use_node(lab, page)

    lab.nodes["buyer"].kill()
    run_cell(page, "print('after', kept + 1)")
    lab.start("buyer")
    wait_output(page, "after 43")

    with page.expect_response(lambda x: x.request.method == "PUT" and "/contents/" in x.url):
        choose_in_file_menu(page, "docmanager:save")
    choose_in_file_menu(page, "filemenu:shutdown")
    page.locator(".jp-Dialog").get_by_role("button", name="Shut Down").click()
    assert process.wait(WAIT_S) == 125, log.read_text()

    # New cells are source code, so those from an untrusted partner are held.
    assert json.loads(notebook.read_text()) == NOTEBOOK
    (held,) = user.folder.glob("econode-results/*/study.ipynb.untrusted")
    user.type("job", "fetch", held.parent.name, "--accept", notebook.name)
    assert "after 43" in notebook.read_text()
