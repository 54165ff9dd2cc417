"""Spaces on real nodes that cannot all meet: some are killed, or run an earlier release."""

import random
from contextlib import ExitStack, suppress

import pytest

import econode
from tests.memory.test_on_nodes import share
from tests.system.network import Network, wait_until
from tests.system.releases import unpack_release

OLD_COMMIT = "6d703e8"


def _look(client):
    notes = sorted((x.id, x.text, x.conflicts) for x in client.memory("lab").notes())
    return notes, client.document("plan", "lab").read()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("rounds", [2, 8])
@pytest.mark.full
def test_four_writers_that_are_apart_at_random_lose_nothing_and_end_equal(rounds, tmp_path):
    """In each round two random sides run in turn, so neither sees what the other writes."""
    network, draw = Network(tmp_path, 4), random.Random(rounds)
    texts, letters = [], []

    def write(client, turn):
        lab, plan = client.memory("lab"), client.document("plan", "lab")
        texts.append(f"note {len(texts)}")
        letters.append(chr(0x4E00 + len(letters)))
        lab.remember(texts[-1], thread="hall")
        lab.forget(lab.remember("forgotten"))
        with suppress(econode.Refused):  # another writer's note has arrived under the key
            lab.remember("keyed", key=f"state {turn}")
        plan.count("runs")
        plan.add("seen", texts[-1])
        plan.put("last", {"note": texts[-1]})
        plan.write("log", letters[-1])

    def run_only(side):
        for node in network.nodes:
            if node not in side:
                node.end()
        for node in side:
            if not node.is_running():
                node.start()
        for node in side:
            wait_until(lambda node=node: node.client.status(), "a node that answers")

    with ExitStack() as stack:
        stack.callback(network.end)
        network.start()
        opened = {x: stack.enter_context(econode.connect(x.home.path)) for x in network.nodes}
        share(network, list(opened.values()), "lab", ["writer"] * 3)
        for turn in range(rounds):
            shuffled, cut = draw.sample(network.nodes, 4), draw.randint(1, 3)
            for side in (shuffled[:cut], shuffled[cut:]):
                run_only(side)
                for node in draw.sample(side * 3, 3 * len(side)):
                    write(opened[node], turn)
        run_only(network.nodes)
        first, *others = opened.values()
        wait_until(lambda: [*map(_look, others)] == [_look(first)] * 3, "all are equal", 90)
        notes, plan = _look(first)
        assert sorted(text for _, text, _ in notes if text != "keyed") == sorted(texts)
        assert (plan["counters"]["runs"], plan["sets"]["seen"]) == (len(texts), sorted(texts))
        assert sorted(plan["texts"]["log"]) == letters
        assert first.memory("lab").status()["conflicts"] > 1
        assert [node.client.status().faults for node in network.nodes] == [0] * 4


@pytest.mark.full
def test_a_member_of_an_earlier_release_is_not_disturbed(tmp_path):
    program = unpack_release(OLD_COMMIT, tmp_path)
    network = Network(tmp_path, 4, semantics=4)
    *new, old = network.nodes
    newest, old.root = old.root, program
    old.home.config_path.write_text(f'[network]\nlisten = ["{network.addresses[-1]}"]\n')
    with ExitStack() as stack:
        stack.callback(network.end)
        network.start()
        assert old.econode("upgrade", "status", "--json").document["supported"] == 4
        opened = [stack.enter_context(econode.connect(x.home.path)) for x in network.nodes]
        keeper, *_, late = share(network, opened, "lab", ["writer"] * 2)
        keeper.allow(old.peer_id)
        keeper.remember_all((f"note {n}" for n in range(2_000)), copies=2)
        wait_until(lambda: sum(x["connected"] for x in keeper.status()["members"]) == 3, "declined")
        new[2].kill()  # from now on nothing is ordered without the old member's vote
        keeper.remove(new[2].peer_id)
        keeper.remember("the last", copies=1)
        for node in (*new[:2], old):
            status = node.client.status()
            assert (status.faults, status.alarms) == (0, ())
        assert "Traceback" not in old.read_log()
        assert old.stop() == 0
        old.root = newest
        old.start()
        wait_until(lambda: old.count_connected() >= 2, "the upgraded node")
        late.join(new[0].peer_id)
        wait_until(lambda: late.status()["notes"] == 2_001, "it has all notes")
