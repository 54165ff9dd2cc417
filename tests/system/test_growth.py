"""Six real nodes with the consent of docs/growth.md: a long queue forms a committee, a worker joins
it, batches use both committees, and every credit is accounted for."""

import tomllib
from collections import Counter
from contextlib import ExitStack
from itertools import count, takewhile

import pytest

import econode
from devnet.invariants import check_conservation, check_crossing
from devnet.ledger_files import read_history
from node.home.config import Capability
from node.schemas.service import TaskRequest
from tests.system.holder import Holder
from tests.system.network import FREE, ROOT, wait_until
from tests.system.pages import BLOCK, Desk, list_shown
from tests.system.town import Town

PAGE, GROWN = ROOT / "docs" / "growth.md", "grown-1"
SLOW = Capability(name="word-count", kind="python", target="slow:count")
SOURCE = (
    "import time\ndef count(data):\n    time.sleep(0.1)\n    return b'%d' % len(data.split())\n"
)
STUCK = Capability(name="stuck", kind="command", target=("sleep", "600"), verification="accepted")
INPUTS_MAX, LIMIT, FILES = 2_000, 800, 20


@pytest.fixture
def town(tmp_path):
    """The members serve; of the two other nodes the first works and the second buys."""
    town = Town(tmp_path / "town", 4, 2)
    (text,) = (text for language, text in BLOCK.findall(PAGE.read_text()) if language == "toml")
    shown = tomllib.loads(text)["growth"] | {"peers": [node.peer_id for node in town.members]}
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


def list_facts(node, committee, kind):
    client, position, found = node.client.at(committee), 0, []
    while (page := client.facts(position, 256)).entries:
        found += [fact for entry in page.entries for fact in entry.facts if fact["kind"] == kind]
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


def clog_main(node):
    """Keep the queue of main long, however fast this machine is."""
    request = TaskRequest(capability=STUCK.name, input=node.client.put_blob(b"never").digest)
    node.client.submit_tasks([request] * 5)


def spend_a_token(buyer):
    """A batch without an end stops at the token's limit, not before and not beyond."""
    holder, used = Holder(buyer, "batch", "trade", limit=LIMIT), Counter()

    def run():
        with econode.connect(buyer.home.path, token=holder.secret) as node:
            for done in node.map("word-count", (f"token {n}" for n in count()), ahead=24):
                used[node.task(done.result.task)["committee"]] += done.result.price

    with pytest.raises(econode.Refused, match=f"left of {LIMIT}"):
        run()
    assert GROWN in used
    wait_until(lambda: holder.read()[1] == 0, "the token's holds are settled")
    assert max(used.total(), LIMIT - 100) < holder.read()[0] <= LIMIT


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
def test_a_long_queue_grows_a_committee_that_workers_and_batches_use(town, tmp_path):
    worker, buyer = town.outside
    with econode.connect(buyer.home.path) as node:
        result = map_until_the_worker_works_elsewhere(node, worker.peer_id)
        assert node.wait(result.task) == result
        with pytest.raises(econode.Refused, match="only decisions of the founding committee"):
            node.prove("result", result.task)
    clog_main(worker)
    submit_a_folder(buyer, tmp_path)
    spend_a_token(buyer)
    (tmp_path / "desk").mkdir()
    with ExitStack() as stack:
        desk = Desk(tmp_path / "desk", stack)
        desk.home = buyer.home.path
        program, command = list_shown(PAGE)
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


def check_credits(town):
    worker, buyer = town.outside
    assert len(list_facts(buyer, "main", "committee_proposed")) == 1
    sent = Counter(fact["account"] for fact in list_facts(buyer, "main", "exported"))
    assert sent[worker.peer_id] == 1
    assert 1 <= sent[buyer.peer_id] <= 1 + len(list_facts(buyer, GROWN, "task_opened")) // 5
    assert [fact["amount"] for fact in list_facts(buyer, GROWN, "bonded")] == [10_000]
    ids = [bytes.fromhex(each.id) for each in buyer.client.committees().committees]
    main, grown = (read_history(buyer.home.ledger_path, "the buyer", id_) for id_ in ids)
    assert not [*check_crossing(main, grown), *check_conservation(main), *check_conservation(grown)]
    pages = (buyer.client.at(name).history.tasks(None, 10_000, None) for name in ("main", GROWN))
    paid = sum(task.paid for x in pages for task in x.tasks if task.requester == buyer.peer_id)
    operations = sum(
        len(list_facts(buyer, name, kind))
        for name in ("main", GROWN)
        for kind in ("task_opened", "exported", "imported")
    )
    lost = FREE - buyer.client.stake(buyer.peer_id).accounts[0].free - paid
    assert 0 <= lost <= operations  # each costs a fee at most
    for node in (*town.members, *town.outside):
        assert "Traceback" not in node.read_log()
