"""Work pays for its time where nobody types a price: two owners after `up` and `join`."""

import time
from contextlib import closing

import pytest

import econode
from devnet.bench.jobs.lab import Lab
from tests.functions.native.seller import needs_landlock

pytestmark = needs_landlock

RATE = 0.1
WORK = "import time\ndef nap(data):\n    time.sleep(float(data.split()[0]))\n    return data\n"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("pair"), ("buyer", "seller"))) as lab:
        (lab.folder / "naps.py").write_text(WORK)
        (lab.folder / "sample").write_text("0")
        lab.pair()
        lab.environment["PYTHONPATH"] = str(lab.folder)
        lab.serve("seller", "naps:nap", "--sample", str(lab.folder / "sample"))
        lab.wait_offer("buyer", "nap", lab.type("seller", "status")["peer_id"])
        yield lab


def list_prices(node):
    tasks = node.ask("GET", "/v1/tasks", params={"limit": 500})["tasks"]
    return {each["id"]: each["price"] for each in tasks}


def use_executor(lab, count, seconds):
    with lab.connect() as node, econode.Executor(node=node, local=0) as pool:
        list(pool.map(time.sleep, [seconds + n / 1e9 for n in range(count)]))
    return pool.spent  # direct calls open no task


def use_map(lab, count, seconds):
    with lab.connect() as node:
        before = list_prices(node)
        assert len(list(node.map("nap", [f"{seconds} {n}" for n in range(count)]))) == count
        return sum(price for id_, price in list_prices(node).items() if id_ not in before)


@pytest.mark.full
@pytest.mark.timeout(600)
@pytest.mark.parametrize("count", [1, 12, 600])
@pytest.mark.parametrize("use", [use_executor, use_map])
def test_a_minute_costs_the_same_however_it_is_cut(lab, use, count):
    cost = use(lab, count, 60 / count)
    print(f"{use.__name__}, {count} inputs: {cost} credits")
    assert 60 * RATE - 1 <= cost < 2 * (60 * RATE - 1)
