"""With 100,000 tasks in the ledger, no view reads more than a page of them. `-s` prints times.

The log's last 1,024 entries, which the page reads once for its charts, do not count.
"""

import time

import pytest

from devnet.bench.api_home import make_home
from devnet.processes import run_homes
from node.client.client import connect
from tests.browser.conftest import DESK
from tests.browser.pages import VIEWS, read_figure, show
from tests.system.network import wait_until

TASKS, BYTES_MAX = 100_000, 2 << 20
READ_BYTES = """() => {
  const read = performance.getEntriesByType("resource").filter((x) => /v1.(?!facts)/.test(x.name));
  performance.clearResourceTimings();
  return read.reduce((sum, each) => sum + each.decodedBodySize, 0);
}"""


@pytest.mark.full
@pytest.mark.timeout(3_600)
def test_each_view_reads_a_bounded_part(browser, tmp_path):
    def look(name, is_shown):
        began = time.monotonic()
        is_shown()
        seconds, read = time.monotonic() - began, page.evaluate(READ_BYTES)
        print(f"{name}: {seconds:.2f} s, {read // 1_000} kB")
        assert read < BYTES_MAX, name

    home = make_home(tmp_path, TASKS, lambda _: None)
    with run_homes([home]), browser.new_context(viewport=DESK) as context:
        wait_until(lambda: connect(home).close() or True, "the node's start", 600)
        page = context.new_page()
        page.set_default_timeout(300_000)
        page.goto(home.find_dashboard())
        look("the first front page", page.get_by_role("heading", name="Overview").wait_for)
        look("its count", lambda: page.get_by_text("still counting").wait_for(state="detached"))
        assert int(read_figure(page, "earned today").replace(",", "")) > TASKS
        for name in reversed(VIEWS):
            look(name, lambda name=name: show(page, name))
