"""On a terminal `econode status` is short, and hides no trouble."""

import re
from contextlib import nullcontext
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from econode.schemas.commands import MachineQueue, Queues
from econode.schemas.jobs import JobPage, JobShown
from node.commands.status import network
from node.commands.status.prepaid import list_call_rows
from node.exec.routes import QUEUES
from node.monitoring.partners.routes import POOL
from node.monitoring.partners.schemas import Pool, PoolMachine
from node.schemas.status import (
    Holding,
    OwnTrade,
    PartnerList,
    Prepaid,
    SellerOutlook,
    Status,
    Trading,
)

BOB = PoolMachine(
    "b" * 52, "bob", "partner", True, ("Python functions",), ("qwen",), 32, 64 << 30, 1, 12, 20
)
MACHINES = (
    replace(BOB, name="ann", relation="this"),
    *48 * [replace(BOB, name=None, cores=2)],
    BOB,
)


def make(struct, **values):
    """A struct whose other required fields are empty."""
    fields = [field for field in msgspec.structs.fields(struct) if field.required]
    return struct(
        **{field.name: 0 if field.type in (int, float) else "" for field in fields} | values
    )


@pytest.fixture
def status(monkeypatch, capsys, tmp_path):
    def run(*, is_terminal=True, shows_all=False, machines=MACHINES, **fields):
        usual = {"trading": Trading(True), "partners": PartnerList((), 49, ())}
        usual["own"] = OwnTrade(5_000, 0, 0, (), 0, 0, 0)
        state = make(Status, **usual | fields)
        job = make(JobShown, id="3f9a", name="render", done=3, total=9)

        def call(route, **query):
            if route is QUEUES:
                assert query == {"local": True}
                return Queues(make(MachineQueue), ())
            if query.get("unfetched"):
                return JobPage(())
            return Pool(machines, len(machines)) if route is POOL else JobPage(20 * (job,))

        client = SimpleNamespace(status=lambda: state, call=call)
        monkeypatch.setattr(network, "open_client", lambda *_: nullcontext(client))
        monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
        network.status(home=tmp_path, shows_all=shows_all)
        return [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]

    return run


def test_fifty_machines_and_twenty_jobs_fit_on_a_screen(status):
    lines = status()
    assert len(lines) == 14
    assert lines[2] == "bob 32 cores (12 busy), 64 GiB, 1 GPU; model qwen"
    assert "and 44 more; 44 online, with 88 cores" in lines
    assert "jobs 3f9a render: 3 of 9 done" in lines
    assert "credits 5,000 free" in lines
    assert sum("GPU" in line for line in status(shows_all=True)) == 50


def test_the_first_line_says_when_every_partner_is_offline(status):
    this = MACHINES[0]
    offline = replace(BOB, online=False)
    assert status(machines=(this, offline))[0] == "trading works, but no partner is online"
    assert status(machines=(this, BOB, offline))[0] == "trading works"
    assert status(machines=(this,))[0] == "trading works"
    stopped = Trading(False, "members-away", "it is off", "start it")
    assert status(machines=(this, offline), trading=stopped)[0] == "trading STOPPED: it is off"


def test_every_trouble_is_shown_once(status):
    lines = status(
        trading=Trading(False, "members-away", "it is off", "start it"),
        alarms=("it is off; start it", "the disk is full"),
        warnings=("a fine",),
        frozen_borders=("work",),
    )
    assert lines[:2] == ["trading STOPPED: it is off", "to do start it"]
    assert lines[-4:-1] == [
        "warning a fine",
        "ALARM the disk is full",
        "ALARM frozen: the bridge to work",
    ]


@pytest.mark.parametrize("case", [{"is_terminal": False}, {"shows_all": True}])
def test_the_details_stay_available(status, case):
    assert "state root abc" not in status(state_root="abc")
    assert "state root abc" in status(state_root="abc", **case)


def test_free_work_is_not_described_as_prepaid():
    sellers = (SellerOutlook("a", 0, 0, 2, None, "", True), SellerOutlook("b", 1, 0, 2, None, ""))
    rows = list_call_rows(Prepaid(0, 0, None, True, sellers), {"a": "ann", "b": "bob"})
    assert [text for _, text in rows] == [
        "work with ann, for free",
        "work with bob, for 1 credit prepaid and 0 on account",
    ]


@pytest.mark.parametrize("is_terminal", [True, False])
def test_it_says_who_runs_commands_and_on_which_processor(status, is_terminal):
    able = replace(BOB, processor="aarch64", runs_commands=True)
    unable = replace(BOB, name="cy", runs_commands=False, commands_obstacle="no bubblewrap")
    text = "\n".join(status(machines=(able, unable), is_terminal=is_terminal))
    assert re.search("bob.* aarch64.*; runs commands", text)
    assert re.search("cy.*; no commands: no bubblewrap", text)


def test_the_largest_holdings_are_named_and_the_rest_is_summed_up(status):
    holdings = tuple(Holding("prepaid", n, f"prepaid at m{n}", "returns") for n in range(1, 7))
    own = OwnTrade(9, 0, 21, (), 0, 0, 0, holdings)
    line = "credits 9 free, 6 prepaid at m6, 5 prepaid at m5, 4 prepaid at m4, 6 elsewhere"
    assert line in status(own=own)
    assert "not free 1 prepaid at m1; returns" in status(own=own, shows_all=True)
    of_older_node = replace(own, holdings=())
    assert "credits 9 free, 21 set aside for work" in status(own=of_older_node)
