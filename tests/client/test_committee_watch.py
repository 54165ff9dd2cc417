"""A client's notice of an unreachable committee, and its longer wait, against a scripted node."""

import json
import pickle
import threading

import pytest

from econode.client import caller as caller_module
from econode.client.address import Address
from econode.client.caller import Caller
from econode.client.committee_watch import CommitteeWatch, Outage, Wait
from econode.client.transport import Answer, Blocking, finish
from econode.errors import NoAnswer
from tests.system.network import wait_until

AWAY = {"works": False, "code": "members-away", "reason": "ann is not connected"}


class SlowNode(Blocking):
    """A node whose committee is away. A change succeeds at the third try after the notice."""

    def __init__(self):
        super().__init__(verify=False)
        self.told = threading.Event()
        self.attempts = 0

    async def ask(self, request):
        if request.method == "GET":
            shown = {"peer_id": "", "trading": AWAY, "position": 7, "chosen": {}, "heard": {}}
            return Answer(200, json.dumps(shown).encode(), {})
        assert self.told.wait(60)
        self.attempts += 1
        if self.attempts > 2:
            return Answer(200, b'"done"', {})
        return Answer(409, b'{"type": "urn:econode:problem:in-flight", "detail": "under way"}', {})


@pytest.mark.parametrize(
    ("method", "path", "outlasts"),
    [
        ("POST", "/v1/polls", True),
        ("POST", "/v1/tasks/ab/cancel", False),
        ("PUT", "/v1/cells", False),
    ],
)
def test_only_new_work_outlasts_the_time_for_retries(monkeypatch, method, path, outlasts):
    node = SlowNode()
    now_s = [0.0]

    def tell(_):
        now_s[0] = caller_module.PATIENCE_S + 1
        node.told.set()

    monkeypatch.setattr(caller_module, "time", type("Clock", (), {"monotonic": lambda: now_s[0]}))
    monkeypatch.setattr(Wait, "__setattr__", _confirm_at(caller_module.PATIENCE_S))
    caller = Caller(lambda: Address("", "token", None), node, "main")
    caller.report_outages(tell, node)
    if outlasts:
        assert finish(caller.ask_json(method, path)) == "done"
    else:
        with pytest.raises(NoAnswer):
            finish(caller.ask_json(method, path))


def _confirm_at(seconds):
    """A setter by which the watch's confirmations bear this time of the test's clock."""

    def set_field(wait, name, value):
        is_confirmed = name == "confirmed_s" and value is not None
        object.__setattr__(wait, name, seconds if is_confirmed else value)

    return set_field


def test_each_outage_is_told_once():
    outages = [Outage("first", 7), Outage("first, in other words", 7), None, Outage("second", 9)]
    told = []
    watch = CommitteeWatch(lambda *_: outages.pop(0) if outages else None, told.append)
    with watch.cover(wait := Wait("main")):
        wait_until(lambda: setattr(wait, "due_s", 0) or len(told) == 2, "two notices")
    assert [text.split(": ")[1].split(".")[0] for text in told] == ["first", "second"]


def test_a_watch_in_use_can_be_pickled():
    watch = CommitteeWatch(slice, print)
    with watch.cover(Wait("main", due_s=float("inf"))):
        assert isinstance(pickle.loads(pickle.dumps(watch)), CommitteeWatch)
