"""Spot checks on real nodes: few further runs, a liar's fine, and workers that check."""

import pytest

import econode
from econode.formats.pack_format import decode_results, encode_items
from identity.keys import PrivateKey
from node.home.config import CapabilityConfig
from tests.system.conftest import count_offers
from tests.system.holder import Holder
from tests.system.lossy import read_facts
from tests.system.network import Network, wait_until

WORK = """\
from pathlib import Path
HERE = Path(__file__).parent
def twice(data):
    with (HERE / "runs").open("ab") as runs:
        runs.write(b".")
    return b"fake" if (HERE / "lies").exists() else data * 2
"""
ITEMS = [b"%d" % number for number in range(640)]


def offer(name, price):
    return CapabilityConfig(name=name, kind="python", target="spotted:twice", price_base=price)


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """Members 0 to 3 and the workers 4 and 5. Node 0 buys. Worker 4 is the cheapest; only the
    workers offer `rare`, which the buyer can run, too."""
    folder, secrets = tmp_path_factory.mktemp("spot"), [PrivateKey.generate() for _ in range(2)]
    network = Network(folder, 4, accounts=secrets)
    for number, secret in enumerate(secrets):
        network.add(f"worker-{number}", secret)
    for number, node in enumerate(network.nodes):
        (node.home.path / "spotted.py").write_text(WORK)
        price = 2 if number == 4 else 4
        offered = [offer("twice", price)] if number else []
        network.configure(node, {}, offered + [offer("rare", price)] * (number in (0, 4, 5)))
    try:
        for node in network.nodes:
            node.start()
        for node in network.nodes[4:]:
            wait_until(lambda node=node: node.count_connected() >= 4, "links to the members")
            node.client.bond(1_000)
        wait_until(lambda: count_offers(network) == 8, "all capabilities offered")
        plan = network.nodes[0].client.auctions.plan_tasks
        wait_until(lambda: len(plan("twice", 1).asks) == 5, "all price lists")
        yield network
    finally:
        network.end()


@pytest.fixture
def buyer(market):
    with econode.connect(market.nodes[0].home.path) as node:
        yield node


@pytest.fixture
def liar(market):
    flag = market.nodes[4].home.path / "lies"
    flag.touch()
    yield market.nodes[4]
    flag.unlink()


def count_runs(market):
    paths = (node.home.path / "runs" for node in market.nodes)
    return sum(path.stat().st_size for path in paths if path.exists())


def submit_pack(market, buyer, capability):
    (digest,) = market.nodes[0].client.put_blobs([encode_items(ITEMS)], False)
    task = {"capability": capability, "input": digest, "items": len(ITEMS)}
    body = {"tasks": [task], "options": {"checks": "spot"}}
    return buyer.ask("POST", "/v1/tasks", body=body)["tasks"][0]


def read_outputs(result):
    return [payload for _, payload in decode_results(result, len(ITEMS))]


def test_verifiers_run_few_items_again_and_results_name_their_checks(market, buyer):
    before = count_runs(market)
    outcomes = list(buyer.map("twice", ITEMS, checks="spot"))
    assert sorted(done.result for done in outcomes) == sorted(2 * item for item in ITEMS)
    assert {done.result.checks for done in outcomes} == {"spot"}
    assert not any(done.result.checked for done in outcomes)
    assert buyer.task(outcomes[-1].result.task)["checked"] is False
    assert len(ITEMS) < count_runs(market) - before < 1.2 * len(ITEMS)
    assert buyer.task(outcomes[-1].result.task)["checks"] == "spot"
    assert buyer.run("twice", b"a").checks == "all"


def test_a_token_and_the_history_count_all_that_a_pack_cost(market):
    node = market.nodes[0]
    holder, since = Holder(node, "packer", limit=100_000), node.client.status().position + 1
    with econode.connect(url=holder.options["base_url"], token=holder.secret) as job:
        task = submit_pack(market, job, "twice")
        job.wait(task)
    wait_until(lambda: not holder.read()[1], "the pack is settled")
    facts = [fact for fact in read_facts(node, since) if fact.get("task") == task]
    assert any(fact["kind"] == "spot_checked" and fact["moves"] for fact in facts)
    moves, me = [move for fact in facts for move in fact["moves"]], node.peer_id
    cost = sum(x["amount"] * ((x["source"] == me) - (x["target"] == me)) for x in moves)
    assert holder.read() == (cost, 0)
    (shown,) = node.client.history.tasks(None, 1, None).tasks
    assert (shown.id, shown.paid) == (
        task,
        cost - node.home.load_genesis().parameters.operation_fee,
    )


def test_the_commands_plan_and_submit_spot_checks(market, tmp_path):
    node = market.nodes[0]
    plan = node.econode(
        "task", "plan", "--capability", "twice", "--count", "32", "--checks", "spot"
    )
    told = " ".join(plan.out.split())
    assert "--checks all every result is right" in told
    assert "--checks spot (chosen) a lie is a loss" in told
    rare = " ".join(node.econode("task", "plan", "--capability", "rare").out.split())
    assert "--checks all refused now: too few verifiers --checks spot too few members" in rare
    (tmp_path / "input").write_text("ab")
    words = ("task", "submit", "--capability", "twice", "--input", str(tmp_path / "input"))
    task = node.econode(*words, "--checks", "spot", "--wait").out.splitlines()[1].split()[0]
    assert (node.client.task(task).state, node.client.task(task).checks) == ("settled", "spot")
    refused = node.econode(*words, "--checks", "spot", "--sealed")
    assert (refused.code, "--checks all" in " ".join(refused.err.split())) == (1, True)


def test_workers_check_what_members_do_not_offer(market, buyer):
    result = buyer.wait(submit_pack(market, buyer, "rare"))
    assert read_outputs(result) == [2 * item for item in ITEMS]
    assert result.checks == "spot_by_workers"


def test_the_buyers_node_refuses_a_workers_lie_and_nobody_is_fined(market, buyer, liar):
    with pytest.raises(econode.TaskFailed, match="spot checks found a wrong result"):
        buyer.wait(submit_pack(market, buyer, "rare"))
    assert not any("fined" in each for each in liar.client.status().warnings)


def test_a_lying_worker_is_fined_and_the_buyer_gets_the_right_results(market, buyer, liar):
    result = buyer.wait(submit_pack(market, buyer, "twice"))
    assert read_outputs(result) == [2 * item for item in ITEMS]
    assert (result.checks, result.executor == liar.peer_id) == ("spot", False)
    wait_until(lambda: any("outvoted" in x for x in liar.client.status().warnings), "the fine")
    wait_until(lambda: any("strike" in x for x in liar.client.status().alarms), "the strike")
