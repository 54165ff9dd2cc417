"""Work that is priced by time, on real nodes."""

import pytest

from devnet.bench.jobs.lab import open_lab

NAMES = ("buyer", "one", "two")
WORK = "import time\ndef nap(data):\n    time.sleep(data.count(b'z') / 10)\n    return data\n"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with open_lab(NAMES, tmp_path_factory.mktemp("time")) as lab:
        (lab.folder / "naps.py").write_text(WORK)
        work = "naps:nap"
        lab.environment["PYTHONPATH"] = str(lab.folder)
        lab.sell(NAMES[1:], work, "--per-second", "10", "--verification", "exact")
        yield lab
        assert lab.count_burned() == 0


def read_free(node):
    me = node.ask("GET", "/v1/status")["peer_id"]
    return next(x["free"] for x in node.ask("GET", "/v1/stake")["accounts"] if x["peer_id"] == me)


def test_ten_thousand_small_items_cost_far_less_than_a_credit_each(lab):
    inputs = [b"%d" % number for number in range(10_000)]
    with lab.connect() as node:
        before = read_free(node)
        assert {each.outcome for each in node.map("nap", inputs)} == set(inputs)
        print("credits:", spent := before - read_free(node))
    assert spent < 2_500
