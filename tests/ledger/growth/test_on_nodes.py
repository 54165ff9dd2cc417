"""Six real nodes with the consent of docs/extras/growth.md: a long queue forms a committee, a
worker joins it, batches use both committees, and every credit is accounted for."""

import tomllib
from collections import Counter
from contextlib import ExitStack
from itertools import count, takewhile

import pytest

import econode
from devnet.invariants import check_conservation, check_crossing
from devnet.ledger_files import read_history
from node.home.config import CapabilityConfig
from node.schemas.tasks import TaskRequest
from protocols.ledger.growth.buying import LUMP_SUM_TASKS
from tests.system.holder import Holder
from tests.system.network import FREE, ROOT, wait_until
from tests.system.pages import BLOCK, Desk, list_shown
from tests.system.town import Town

PAGE, GROWN = ROOT / "docs" / "extras" / "growth.md", "grown-1"
SLOW = CapabilityConfig(name="word-count", kind="python", target="slow:count")
SOURCE = (
    "import time\ndef count(data):\n    time.sleep(0.1)\n    return b'%d' % len(data.split())\n"
)
STUCK = CapabilityConfig(
    name="stuck", kind="command", target=("sleep", "600"), verification="accepted"
)
INPUTS_MAX, LIMIT, FILES = 2_000, 800, 20


@pytest.fixture
def town(tmp_path):
    """The members serve; of the two other nodes the first works and the second buys."""
    town = Town(tmp_path / "town", 4, 2)
    (text,) = (text for language, text in BLOCK.findall(PAGE.read_text()) if language == "toml")
    shown = tomllib.loads(text) | {"peers": [node.peer_id for node in town.members]}
    shown |= {"queue_tasks": 2, "queue_s": 1}
    roles = ["serve"] * 4 + ["work", "buy"]
    for node, role in zip([*town.members, *town.outside], roles, strict=True):
        own = {key: value for key, value in shown.items() if key == role or key not in roles}
        values = {("growth", key): value for key, value in own.items()}
        values |= {("agent", "workers"): 1, ("committees", "home"): "main"}
        (node.home.path / "slow.py").write_text(SOURCE)
        offered = [STUCK] if node is town.members[-1] else [SLOW]
        town.configure(node, values, [] if role == "buy" else offered)
    try:
        town.start()
        wait_until(lambda: town.outside[0].client.bond(1_000), "the worker's bond")
        offered = town.outside[1].client.capabilities
        wait_until(lambda: sum(len(c.agents) for c in offered().capabilities) == 5, "all offers")
        yield town
    finally:
        town.end()


def list_facts(node, committee, kind=None):
    client, position, found = node.client.at(committee), 0, []
    while (page := client.facts(position, 256)).entries:
        found += [
            fact for entry in page.entries for fact in entry.facts if kind in (None, fact["kind"])
        ]
        position = page.next
    return found


def map_until_the_worker_works_elsewhere(node, worker):
    """Returns one of the worker's results from the grown committee."""
    found, numbers = [], []
    inputs = ("word " * number for number in takewhile(lambda _: not found, count()))
    for done in node.map("word-count", inputs, ahead=24):
        numbers.append(done.number)
        assert int(done.result) == done.number < INPUTS_MAX
        if done.result.executor == worker and node.task(done.result.task)["committee"] == GROWN:
            found.append(done.result)
    assert sorted(numbers) == list(range(len(numbers)))
    return found[0]


def prove(buyer, node, result, folder):
    """The proof counts for whoever trusts the grown committee."""
    proof, genesis = (
        wait_until(lambda: find_proof(node, result), "a proof"),
        buyer.home.genesis_path,
    )
    assert econode.check_proof(proof, genesis, trust=GROWN)["id"] == result.task
    with pytest.raises(ValueError, match=f"from committee {GROWN}, which `trust` does not name"):
        econode.check_proof(proof, genesis, trust=f"{GROWN}0")
    (folder / "proof").write_bytes(proof)
    (folder / "result").write_bytes(result)
    command = ("proof", "verify", folder / "proof", "--result", folder / "result")
    refused, sound = buyer.econode(*command), buyer.econode(*command, "--trust", GROWN)
    assert (refused.code, sound.code) == (1, 0), sound.err
    assert f"--trust {GROWN}" in refused.err


def find_proof(node, result):
    """None while the entry is not certified."""
    try:
        return node.prove("result", result.task)
    except econode.Refused as refused:
        if refused.type != "not-certified":
            raise
        return None


def clog_main(node):
    """Keep the queue of main long, however fast this machine is."""
    request = TaskRequest(capability=STUCK.name, input=node.client.put_blob(b"never").digest)
    node.client.submit_tasks([request] * 5)


def list_sent(node, committee):
    """The amounts that the node has sent out of a committee."""
    facts = list_facts(node, committee, "exported")
    return [fact["amount"] for fact in facts if fact["account"] == node.peer_id]


def check_sums(buyer):
    """A sum pays for many tasks, and the next one leaves when most of it is spent or has returned.
    A slow machine pauses between two batches, so that the rest returns more often."""
    sums, opened = list_sent(buyer, "main"), list_facts(buyer, GROWN, "task_opened")
    assert min(sums) >= LUMP_SUM_TASKS * min(fact["budget"] for fact in opened)
    assert len(sums) <= 1 + len(list_sent(buyer, GROWN)) + len(opened) // (LUMP_SUM_TASKS // 4)


def spend_a_token(buyer):
    """A batch without an end stops at the token's limit, not before and not beyond."""
    holder, used = Holder(buyer, "batch", "trade", limit=LIMIT), Counter()
    sums_before = len(list_sent(buyer, "main"))

    def run():
        with econode.connect(buyer.home.path, token=holder.secret) as node:
            for done in node.map("word-count", (f"token {n}" for n in count()), ahead=24):
                used[node.task(done.result.task)["committee"]] += done.result.price

    with pytest.raises(econode.Refused, match=f"left of {LIMIT}"):
        run()
    assert GROWN in used
    wait_until(lambda: holder.read()[1] == 0, "the token's holds are settled")
    assert max(used.total(), LIMIT - 100) < holder.read()[0] <= LIMIT
    assert all(amount <= LIMIT for amount in list_sent(buyer, "main")[sums_before:])


def submit_a_folder(buyer, folder):
    (folder / "in").mkdir()
    for number in range(FILES):
        (folder / "in" / str(number)).write_text("file " * number)
    places = ("--dir", folder / "in", "--out", folder / "out")
    done = buyer.econode("task", "submit", "--capability", "word-count", *places, "--json")
    assert done.code == 0, done.out + done.err
    assert GROWN in {task["committee"] for task in done.document["tasks"]}
    assert all(int((folder / "out" / str(n)).read_text()) == n for n in range(FILES))


@pytest.mark.timeout(600)
@pytest.mark.full
def test_a_long_queue_grows_a_committee_that_workers_and_batches_use(town, tmp_path):
    worker, buyer = town.outside
    with econode.connect(buyer.home.path) as node:
        result = map_until_the_worker_works_elsewhere(node, worker.peer_id)
        assert node.wait(result.task) == result
        prove(buyer, node, result, tmp_path)
    clog_main(worker)
    submit_a_folder(buyer, tmp_path)
    check_sums(buyer)
    spend_a_token(buyer)
    (tmp_path / "desk").mkdir()
    with ExitStack() as stack:
        desk = Desk(tmp_path / "desk", stack)
        desk.home = buyer.home.path
        program, *proving, command = list_shown(PAGE)
        desk.stand_ins = {"1f2e3d4c": result.task, "genesis.json": str(buyer.home.genesis_path)}
        for each in proving:
            desk.type(each)
        assert buyer.client.committees().committees[1].id in desk.out
        desk.type(program)
        assert desk.out == "30\n"
        desk.type(command)
        assert desk.out.splitlines()[2].split()[:3] == [GROWN, "standing", "4"]
    wait_until(lambda: buyer.client.committees().committees[1].workers == 1, "a worker is shown")
    for node in (worker, buyer):
        node.kill()
        node.start()

    def is_home():
        _, grown = buyer.client.committees().committees
        is_busy = buyer.client.stake(buyer.peer_id).accounts[0].escrow
        return grown.own_credits == 0 and not (is_busy or buyer.client.crossings().crossings)

    wait_until(is_home, "the rest of the sums is back", 90)
    check_credits(town)


def count_missing(buyer):
    """The credits that the buyer no longer has in main, apart from its fees."""
    facts = [fact for name in ("main", GROWN) for fact in list_facts(buyer, name)]
    moves = [move for fact in facts for move in fact["moves"] if move["source"] == buyer.peer_id]
    fees = sum(move["amount"] for move in moves if move["target_bucket"] == "treasury")
    return FREE - buyer.client.stake(buyer.peer_id).accounts[0].free - fees


def check_credits(town):
    worker, buyer = town.outside
    assert len(list_facts(buyer, "main", "committee_proposed")) == 1
    assert list_sent(worker, "main") == [20_000]
    assert [fact["amount"] for fact in list_facts(buyer, GROWN, "bonded")] == [10_000]
    ids = [bytes.fromhex(each.id) for each in buyer.client.committees().committees]
    main, grown = (read_history(buyer.home.ledger_path, "the buyer", id_) for id_ in ids)
    assert not [*check_crossing(main, grown), *check_conservation(main), *check_conservation(grown)]
    pages = (buyer.client.at(name).history.tasks(None, 10_000, None) for name in ("main", GROWN))
    paid = sum(task.paid for x in pages for task in x.tasks if task.requester == buyer.peer_id)
    # An import that another node was faster with may still cost the buyer a fee.
    wait_until(lambda: count_missing(buyer) == paid, "only tasks and fees have cost credits")
    opened = [x for name in ("main", GROWN) for x in list_facts(buyer, name, "task_opened")]
    inputs = Counter(fact["input"] for fact in opened if fact["requester"] == buyer.peer_id)
    assert [n for n in inputs.values() if n > 1] == [2]  # two batches begin with an empty input
    for node in (*town.members, *town.outside):
        assert "Traceback" not in node.read_log()
