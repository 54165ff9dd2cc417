"""What goes wrong in a devnet: the file that says so, plans by chance, and the wires that do it."""

import random
import socket
import threading
import time
from itertools import permutations

import msgspec
import pytest

from devnet.chaos import orders
from devnet.chaos.chance import draw_plan
from devnet.chaos.plan import ChaosPlan, read_plan
from devnet.chaos.table import PLANS
from devnet.chaos.wires import CALM, Weather, Wires, damage, draw_wait_s
from devnet.manifest import choose_ports
from devnet.pace import DevnetPace
from node.problem import Problem

PLAN = """
nodes = 5
wait_s_max = 20
[links]
delay_ms = 5
[[faults]]
what = "kill"
nodes = ["leader", 2]
at_s = 1
for_s = 2.5
"""


def write(folder, text, encoding="utf-8"):
    (path := folder / "plan.toml").write_bytes(text.encode(encoding))
    return path


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_plan_as_people_save_it(tmp_path, encoding):
    plan = read_plan(write(tmp_path, PLAN.replace("\n", "\r\n"), encoding))
    assert (plan.nodes, plan.links.delay_ms, plan.wait_s_max) == (5, 5, 20)
    assert (plan.faults[0].nodes, plan.faults[0].for_s) == (("leader", 2), 2.5)


@pytest.mark.parametrize("path", sorted(PLANS.rglob("*.toml")), ids=lambda path: path.stem)
def test_every_plan_that_comes_with_it_can_be_read(path):
    assert read_plan(path).wait_s_max


@pytest.mark.parametrize(
    ("change", "named"),
    [
        pytest.param(('"kill"', '"burn"'), "faults[0].what", id="unknown-kind"),
        pytest.param(("for_s", "fro_s"), "faults[0]", id="misspelt-key"),
        pytest.param(('"leader", 2', "1"), "faults[0]", id="who-asks-is-killed"),
        pytest.param(('"leader", 2', "6"), "faults[0]", id="no-such-node"),
        pytest.param(("nodes = 5", "nodes = "), "line 2", id="no-toml"),
        pytest.param(('"kill"', '"fill"'), "faults[0]", id="the-disk-of-whoever-leads"),
    ],
)
def test_a_wrong_plan_is_named_with_its_place(tmp_path, change, named):
    with pytest.raises(Problem) as raised:
        read_plan(write(tmp_path, PLAN.replace(*change)))
    assert named in raised.value.where
    assert raised.value.remedy


def test_plans_by_chance_leave_a_quorum():
    plans = [draw_plan(seed) for seed in range(200)]
    assert {fault.what for plan in plans for fault in plan.faults} == {
        *("kill", "pause", "partition", "disturb", "clock", "rollback")
    }
    struck = sum(len(fault.nodes) for plan in plans for fault in plan.faults)
    assert struck / sum(5 * (plan.nodes - 1) for plan in plans) > 0.25
    for plan in plans:
        ends = 0.0
        for fault in plan.faults:
            assert fault.at_s >= ends  # one after the other
            assert len(fault.nodes) <= (plan.nodes - 1) // 3
            ends = fault.at_s + fault.for_s
        assert plan == draw_plan(plan.seed)
        assert isinstance(plan, ChaosPlan)


def test_a_fault_comes_again_until_its_last_time():
    (fault,) = read_faults(every_s=15.0, until_s=40.0)
    times = [fault.at_s]
    while (fault := fault.get_next()) is not None:
        times.append(fault.at_s)
    assert times == [1, 16, 31]


def read_faults(**more):
    fault = {"what": "kill", "nodes": (2,), "at_s": 1.0} | more
    return msgspec.convert({"faults": [fault]}, ChaosPlan).faults


def test_orders_say_what_befalls_whom():
    fault = orders.read_order("partition 2 leader", nodes=4)
    assert (fault.what, fault.nodes) == ("partition", (2, "leader"))
    assert orders.read_order("corrupt 4", nodes=4).by.damaged_ppm
    for typed in ("kill", "burn 3", "kill 1", "pause 5", "slow everybody"):
        with pytest.raises(Problem) as raised:
            orders.read_order(typed, nodes=4)
        assert raised.value.remedy


def test_pace_tells_long_waits_and_a_wrong_time():
    pace, now_ms = DevnetPace(), time.time_ns() // 1_000_000
    for wait_s in (1, 1, 3, 1):
        pace.note(wait_s)
    assert pace.longest_wait_s == 3
    assert pace.compute_served() == pytest.approx(4 / 6)
    assert len(pace.list_faults(2.0, 0.9)) == 2
    pace.note_time(time.monotonic(), now_ms)
    assert pace.list_faults(None, 0.0) == []
    pace.note_time(time.monotonic() - 7, now_ms + 3_593_000)
    assert pace.list_faults(None, 0.0) == ["agreed time was off by 3600 s"]


def test_damage_flips_one_bit_and_losses_are_waits():
    data, rng = bytes(range(200)), random.Random(1)
    spoilt = damage(data, Weather(damaged_ppm=1_000_000), rng)
    assert sum((a ^ b).bit_count() for a, b in zip(data, spoilt, strict=True)) == 1
    assert damage(data, CALM, rng) == data
    waits = [draw_wait_s(Weather(lost_ppm=500_000), rng) for _ in range(200)]
    assert 60 < waits.count(0) < 140
    assert {round(wait, 1) for wait in waits} >= {0.2, 0.6}


@pytest.fixture
def echo():
    """A server that sends everything back, as node 2; node 1 dials it through the wires."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve():
            connection, _ = server.accept()
            with connection:
                while data := connection.recv(1 << 16):
                    connection.sendall(data)

        threading.Thread(target=serve, daemon=True).start()
        (port,) = choose_ports(1)
        wires = Wires({(1, 2): port}, {2: server.getsockname()[1]}, seed=0)
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=10) as caller:
                yield wires, caller
        finally:
            wires.close()


def ask(caller, data):
    """What comes back, and how long it took."""
    began_s, back = time.monotonic(), b""
    caller.sendall(data)
    while len(back) < len(data):
        back += caller.recv(1 << 16)
    return back, time.monotonic() - began_s


def test_wires_carry_delay_and_hold_back(echo):
    wires, caller = echo
    data = random.Random(2).randbytes(300_000)
    assert ask(caller, data)[0] == data
    wires.set_weather(dict.fromkeys(permutations((1, 2)), Weather(delay_ms=50)))
    assert ask(caller, b"x")[1] >= 0.1
    wires.set_weather(dict.fromkeys(permutations((1, 2)), Weather(lost_ppm=250_000)))
    assert [ask(caller, bytes([i]))[0] for i in range(30)] == [bytes([i]) for i in range(30)]
    wires.set_weather({(2, 1): Weather(cut=True)})
    caller.sendall(b"held")
    caller.settimeout(0.2)
    with pytest.raises(TimeoutError):
        caller.recv(1)
    wires.set_weather({})
    caller.settimeout(10)
    assert caller.recv(4) == b"held"
