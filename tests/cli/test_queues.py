"""What `down` says about guests' commands, and what one buyer learns of another's."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from econode.exec.formats.queue_messages import QueueEntry
from econode.schemas.commands import MachineQueue, QueuedJob, Queues
from node.agents.work.executor import CallLimits, CapabilityExecutor
from node.commands import asking
from node.commands.admin import shutdown
from node.exec.queue import selling
from node.exec.routes import DRAIN
from node.problem import Problem
from tests.cli.test_short_status import make

RUNNING = make(QueuedJob, job="3f9a", name="ann", command="make", state="running", started=1)
WAITING = replace(RUNNING, job="77c0", state="queued", started=0, waiting=1)


def make_client(responses):
    """A client that gives, or raises, the next of `responses` for each request."""

    def call(route, **_):
        if isinstance(response := responses.pop(0), BaseException):
            raise response
        queue = make(MachineQueue, jobs=response)
        return queue if route is DRAIN else Queues(queue, ())

    return SimpleNamespace(call=call)


def test_down_asks_only_a_person_and_only_about_started_commands(monkeypatch, capsys):
    monkeypatch.setattr(asking, "ask_yes", lambda _: False)
    monkeypatch.setattr(asking, "is_attended", lambda: False)
    shutdown.confirm_stop(make_client([(RUNNING, WAITING)]), is_confirmed=False)
    kept, ended = capsys.readouterr().err.split("stopping ends 1 command")
    assert "77c0" in kept
    assert "3f9a  ann, running: make" in ended
    monkeypatch.setattr(asking, "is_attended", lambda: True)
    shutdown.confirm_stop(make_client([(WAITING,)]), is_confirmed=False)
    with pytest.raises(Problem, match="nothing was changed"):
        shutdown.confirm_stop(make_client([(RUNNING,)]), is_confirmed=False)


def test_an_older_node_can_be_stopped_but_not_drained():
    missing = Problem("not-found", "no such route", status=404)
    shutdown.confirm_stop(make_client([missing]), is_confirmed=False)
    with pytest.raises(Problem, match="no such route"):
        shutdown.drain_queue(make_client([missing]))


def test_a_drain_is_renewed_until_no_command_runs_or_ctrl_c(monkeypatch, capsys):
    monkeypatch.setattr(shutdown, "_RENEW_SECONDS", 0)
    responses = [*4 * [(RUNNING, WAITING)], (WAITING,)]
    shutdown.drain_queue(make_client(responses))
    assert responses == []
    assert capsys.readouterr().err.count("3f9a") == 1
    with pytest.raises(KeyboardInterrupt):
        shutdown.drain_queue(make_client([(RUNNING,), KeyboardInterrupt()]))
    assert "keeps running" in capsys.readouterr().err


async def test_a_listing_hides_others_commands_and_omits_started_ones_last(tmp_path, monkeypatch):
    def make_sale(buyer, started):
        return SimpleNamespace(
            call=SimpleNamespace(buyer=buyer),
            tally=lambda: SimpleNamespace(started=started),
            describe=lambda: make(QueueEntry, buyer=buyer, job=bytes(32), command=buyer.decode()),
        )

    def list_commands(viewer):
        return [entry.command for entry in selling.HostedSales.list_queue(sales, viewer).entries]

    sales = SimpleNamespace(
        count_cores=lambda: 1,
        list_unfinished=lambda: [make_sale(b"ann", 0), make_sale(b"bob", 1)],
        _node=SimpleNamespace(executor=CapabilityExecutor([], CallLimits(), 1, tmp_path)),
    )
    assert list_commands(b"ann") == ["ann", ""]
    assert list_commands(b"eve") == ["", ""]
    monkeypatch.setattr(selling, "ENTRIES_MAX", 1)
    assert list_commands(None) == ["bob"]
