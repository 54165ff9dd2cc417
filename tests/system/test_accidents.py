"""Tasks on a network of `up` and `join`: the founder reboots, and checkers run nothing."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from devnet.bench.jobs.batch import SleepingInput, describe_naps
from devnet.bench.jobs.lab import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("accidents"), ("ann", "bob"))) as lab:
        lab.pair()
        lab.invite(["cy", "di"])
        offer = describe_naps(lab)
        for name in ("cy", "di"):
            lab.serve(name, *offer)
            lab.wait_offer("bob", "nap", lab.type(name, "id")["peer_id"])
        yield lab


def list_facts(lab, kind):
    facts = []
    start = 0
    with lab.connect("cy") as node:
        while entries := node.ask("GET", "/v1/facts", params={"from": start})["entries"]:
            facts += [fact for entry in entries for fact in entry["facts"] if fact["kind"] == kind]
            start = entries[-1]["position"] + 1
    return facts


def buy(lab, seconds, count):
    inputs = [SleepingInput(seconds).make_input(number) for number in range(count)]
    with lab.connect("bob") as node:
        done = node.map("nap", inputs, checks="spot")
        assert [each.outcome == each.input for each in done] == [True] * count


def test_a_run_goes_on_while_the_founder_reboots(lab):
    with ThreadPoolExecutor(1) as pool:
        job = pool.submit(buy, lab, 50, 1)
        wait_until(lambda: job.done() or list_facts(lab, "progressed"), "a heartbeat", 60)
        lab.nodes.pop("ann").kill()
        try:
            up_s = lab.type("cy", "status")["uptime_s"]
            lab.wait("cy", lambda x: x.ask("GET", "/v1/status")["uptime_s"] > up_s + 25, "wait")
        finally:
            lab.start("ann", "up")
        job.result()
    assert list_facts(lab, "deadlines_postponed")
    assert {each["round"] for each in list_facts(lab, "awarded")} == {1}
    assert (list_facts(lab, "paused"), lab.count_burned()) == ([], 0)


def test_checkers_that_ran_nothing_bill_nothing(lab):
    buy(lab, 3, 6)
    checks = [each for each in list_facts(lab, "spot_checked") if not each["runs"]]
    idle = {(each["task"], checker) for each in checks for checker in each["verifiers"]}
    bills = [each for each in list_facts(lab, "metered") if (each["task"], each["party"]) in idle]
    assert {(each["run_us"], each["price"]) for each in bills} == {(0, 0)}
