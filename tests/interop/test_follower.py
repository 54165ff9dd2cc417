"""A follower in JavaScript, written from the pages and vectors alone, executes like this
program."""

import json
import shutil
import subprocess
from pathlib import Path

import msgspec
import pytest

import econode
from crdt.facts import decode_fact
from devnet.vectors.scenarios.village import list_tags
from node.home.config import CapabilityConfig
from protocols.genesis import Parameters
from protocols.ledger.proofs.archive import BatchRecord, RecordWriter, read_records
from tests.interop.conftest import fail_or_skip
from tests.system.network import Network, read_place, wait_until

FOLLOWER = Path(__file__).resolve().parent / "follower"
VECTORS = Path(__file__).resolve().parents[1] / "vectors"
RUN_S_MAX = 200
FOLLOWED = {
    *("paid", "paid_all", "bonded", "unbonding_began", "cell_written", "cell_ended", "tab_funded"),
    *("poll_opened", "ballots_counted", "poll_ended", "rejected"),
    *("task_opened", "awarded", "verifiers_drawn", "accepted", "settled", "task_ended"),
}
"""The kinds of facts that the real network's log must hold."""
PHASES = ("bid", "reveal", "work", "delivery")
PATIENT = Parameters(**{f"{phase}_phase_ms": 120_000 for phase in PHASES})
"""The follower does not execute overdue phases, so none may run out on a busy machine."""
pytestmark = pytest.mark.timeout(600)


def run_follower(*arguments):
    if shutil.which("node") is None:
        fail_or_skip("Node.js is not installed: the follower in JavaScript was not run")
    command = ["node", *map(str, arguments)]
    return subprocess.run(
        command, cwd=FOLLOWER, capture_output=True, text=True, timeout=RUN_S_MAX, check=False
    )


def use(ann, bob, cy, di, folder):
    """Do what the follower must execute. Returns one member's state digests, by position."""
    digests = {}

    def do(owner, *words, code=0):
        done = owner.econode(*words, "--json")
        assert done.code == code, done.err
        position, _head, digests[position] = read_place(ann)
        return done.document

    do(ann, "stake", "transfer", bob.peer_id, 250)
    do(ann, "stake", "pay", f"{bob.peer_id}=3", f"{cy.peer_id}=4")
    do(bob, "stake", "bond", 100)
    do(bob, "stake", "unbond", 40)
    do(bob, "cell", "set", "speed", "80")
    do(bob, "cell", "set", "speed", "120", "--expect", 0, code=1)
    do(bob, "cell", "set", "speed", "120")
    do(bob, "cell", "delete", "speed")
    poll = do(ann, "poll", "open", "Raise the fee?")["id"]
    for owner, option in ((ann, "yes"), (bob, "no"), (cy, "yes"), (di, "yes")):
        do(owner, "poll", "vote", poll, option, "--now")
    (folder / "input.txt").write_text("one\ntwo\n")
    do(ann, "task", "submit", "--capability", "upper", "--input", folder / "input.txt", "--wait")
    assert econode.connect(ann.home.path).call("upper", b"three\n")
    do(ann, "stake", "transfer", cy.peer_id, 1)
    return digests


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    """The genesis and the exported log of a network of four members, and its state digests."""
    folder = tmp_path_factory.mktemp("followed")
    network = Network(folder, 4, parameters=PATIENT)
    ann, *sellers = network.nodes
    for seller in sellers:
        offered = CapabilityConfig(name="upper", kind="command", target=("tr", "a-z", "A-Z"))
        network.configure(seller, {}, [offered])
    try:
        network.start()
        for seller in sellers:
            wait_until(lambda node=seller: node.client.status().own.offers, "an offer")
        network.wait_equal()
        digests = use(*network.nodes, folder)
        assert ann.stop() == 0
    finally:
        network.end()
    assert ann.econode("ledger", "export", folder / "logs", "--committee", "main").code == 0
    return ann.home.genesis_path, folder / "logs", digests


def read_export(path):
    with path.open("rb") as file:
        return list(read_records(file.read))


def test_it_replays_a_real_networks_log_to_the_same_states(recorded):
    genesis, logs, digests = recorded
    batches = [record for record in read_export(logs) if isinstance(record, BatchRecord)]
    facts = (decode_fact(item) for batch in batches for item in batch.entry.items)
    assert set(list_tags(facts)) >= FOLLOWED

    done = run_follower("follow.mjs", genesis, logs)
    assert done.returncode == 0, done.stderr
    lines = {line["position"]: line for line in map(json.loads, done.stdout.splitlines())}
    heads = [batch.entry.header.hash().hex() for batch in batches]
    assert [line["head"] for line in lines.values()] == heads
    assert len(digests) >= 10
    assert {position: lines[position]["state"] for position in digests} == digests


def test_it_notices_a_log_whose_batch_was_changed(recorded, tmp_path):
    genesis, logs, _ = recorded
    records, writer = read_export(logs), RecordWriter()
    last = max(i for i, each in enumerate(records) if getattr(each, "operations", ()))
    records[last] = msgspec.structs.replace(records[last], operations=())
    (tmp_path / "logs").write_bytes(b"".join(map(writer.encode, records)) + writer.encode_end())
    assert run_follower("follow.mjs", genesis, tmp_path / "logs").returncode == 1


def test_it_passes_the_steps_of_its_operations():
    done = run_follower("steps.mjs", VECTORS)
    assert done.returncode == 0, done.stdout + done.stderr
    report = json.loads(done.stdout)
    assert report["failed"] == []
    assert report["passed"] >= 50
