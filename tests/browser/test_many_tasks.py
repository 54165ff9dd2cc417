"""With 100,000 tasks in the ledger, no view reads more than a page of them. `-s` prints times."""

import time

import pytest

from devnet.bench.ledger.api_home import make_home
from devnet.processes import run_homes
from node.client.client import connect
from tests.browser.conftest import DESK
from tests.browser.pages import SEARCHED, VIEWS, read_figure, show
from tests.system.network import wait_until

TASKS, BYTES_MAX = 100_000, 2 << 20
LOG_BYTES_MAX = 8 << 20
"""For the newest entries of the log, which the page reads once for its charts."""
LIST_READS = """() => {
  const read = performance.getEntriesByType("resource").filter((x) => x.name.includes("/v1/"));
  performance.clearResourceTimings();
  return read.map((each) => [each.name.includes("/v1/facts"), each.decodedBodySize]);
}"""


@pytest.mark.full
@pytest.mark.timeout(3_600)
def test_each_view_reads_a_bounded_part(browser, tmp_path):
    log_sizes = []

    def look(name, is_shown):
        began = time.monotonic()
        is_shown()
        seconds, reads = time.monotonic() - began, page.evaluate(LIST_READS)
        log_sizes.extend(size for is_log, size in reads if is_log)
        read = sum(size for is_log, size in reads if not is_log)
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
        show(page, "Evidence")
        look("its search", page.get_by_text(SEARCHED).wait_for)
    print(f"the log: {sum(log_sizes) // 1_000} kB")
    assert 0 < sum(log_sizes) < LOG_BYTES_MAX
