"""One line makes a fresh machine a node that takes part, and makes no second one."""

import pytest

from identity.keys import PrivateKey
from node.home.built_in import FILE_STATS
from node.home.config import CapabilityConfig
from node.membership.invitations.commands.volunteering import has_volunteered
from node.schemas.tasks import TaskRequest
from tests.system.conftest import DURATION_MS, PATIENT
from tests.system.network import FREE, Network, econode, read_place, wait_until

ANY_PORT = "/ip4/127.0.0.1/tcp/0"
GUEST, LATE_GUEST = PrivateKey(b"g" * 32), PrivateKey(b"l" * 32)


@pytest.fixture(scope="module")
def village(tmp_path_factory):
    network = Network(
        tmp_path_factory.mktemp("joining"),
        4,
        accounts=[GUEST, LATE_GUEST],
        parameters=PATIENT,
    )
    for node in network.nodes:
        (node.home.path / "words.py").write_text("def shout(data):\n    return data.upper()\n")
        shout = CapabilityConfig(name="shout", kind="python", target="words:shout")
        network.configure(node, {}, [shout, FILE_STATS])
    try:
        network.start()
        yield network
    finally:
        network.end()


def test_a_line_is_enough_to_take_part_and_good_for_one_node(village, newcomer, tmp_path):
    line, member = village.invite(GUEST), village.nodes[0]
    newcomer.run("join", line, "--listen", ANY_PORT)
    wait_until(lambda: read_place(newcomer) == read_place(member), f"{newcomer.log_path}")
    fee = village.genesis.parameters.operation_fee
    assert "network village: it matches the invitation" in newcomer.read_log()
    assert f"{FREE - fee:,} credits" in newcomer.read_log()
    assert not {"genesis", "seat", "bond"} & set(newcomer.read_log().split())

    client = newcomer.client
    request = TaskRequest(capability="shout", input=client.put_blob(b"hello").digest)
    (task,) = client.submit_tasks([request], 100, DURATION_MS).tasks
    wait_until(lambda: client.task(task).state == "settled", f"{task} is settled")
    assert client.result(task) == b"HELLO"

    assert newcomer.stop() == 0
    again = newcomer.econode("join", line, "--no-start")
    assert again.code == 0
    assert "belongs to network village already" in again.out
    settings = newcomer.home.config_path.read_text()
    newcomer.run("join", line, "--share", "--volunteer", "--listen", ANY_PORT)
    wait_until(lambda: newcomer.read_log().count("next, in another") == 2, "the second start")
    assert newcomer.client.status().own.offers == ()
    assert newcomer.home.config_path.read_text() == settings
    assert not has_volunteered(newcomer.home)
    other = econode("join", line, "--home", tmp_path / "other")
    assert other.code == 1
    assert "this invitation was already used" in other.err


def test_an_interrupted_join_goes_on_up_to_a_member(village, newcomer):
    line = village.invite(LATE_GUEST)
    newcomer.run("join", line, "--listen", ANY_PORT)
    wait_until(newcomer.home.genesis_path.exists, f"{newcomer.log_path}")
    newcomer.kill()
    done = newcomer.econode("join", line, "--no-start", "--json").document
    assert (done["peer_id"], done["credits"]) == (newcomer.peer_id, FREE - 1)
    newcomer.run("join", line, "--member")  # its credits have come before
    wait_until(lambda: "member" in newcomer.client.status().roles, f"{newcomer.log_path}")


def test_a_newcomer_earns_by_what_it_offers(village, newcomer):
    """The invitation pays the bond, and nobody edits a configuration or orders anything."""
    member = village.nodes[0].client
    invitation = member.make_invitation(2_000, 3_600_000)
    newcomer.run("join", invitation.line, "--listen", ANY_PORT, "--offer", FILE_STATS.name)
    wait_until(lambda: "sells file-stats" in newcomer.read_log(), f"{newcomer.log_path}")
    assert "HTTP Request" not in newcomer.read_log()  # its own questions are no news
    (before,) = member.stake(newcomer.peer_id).accounts
    assert before.bonded == village.genesis.parameters.bond_min
    request = TaskRequest(capability=FILE_STATS.name, input=member.put_blob(b"a b").digest)
    had, positions = [], []

    def is_executor():
        """Of one more task: on a slow machine its bid may come late, and costs fees for nothing."""
        had.append(member.stake(newcomer.peer_id).accounts[0].free)
        positions.append(member.status().position)
        (task,) = member.submit_tasks([request], 100, DURATION_MS).tasks
        wait_until(lambda: member.task(task).state == "settled", f"{task} is settled")
        return member.task(task).executor == newcomer.peer_id

    wait_until(is_executor, f"{newcomer.log_path}")
    # So short a run earns a fraction of a credit, which is carried on to the next task.
    facts = (fact for entry in member.facts(positions[-1], 256).entries for fact in entry.facts)
    (bill, *_) = (x for x in facts if x["kind"] == "metered" and x["party"] == newcomer.peer_id)
    assert bill["run_us"] > 0
    assert member.stake(newcomer.peer_id).accounts[0].free >= had[-1]


def test_who_cannot_pay_for_a_seat_learns_what_is_missing(village, newcomer):
    rules = village.genesis.parameters
    invitation = village.nodes[0].client.make_invitation(rules.member_bond_min, 3_600_000)
    newcomer.run("join", invitation.line, "--listen", ANY_PORT, "--member")
    missing = (
        "2 more credits are needed to become a member; once you have them: econode member join"
    )
    wait_until(lambda: missing in newcomer.read_log(), f"{newcomer.log_path}")
