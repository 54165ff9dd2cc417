"""A client's notice of an unreachable committee."""

import pickle

from econode.client.committee_watch import CommitteeWait, CommitteeWatch, Outage
from tests.system.network import wait_until


def test_each_outage_is_told_once():
    outages = [Outage("first", 7), Outage("first, in other words", 7), None, Outage("second", 9)]
    told = []
    watch = CommitteeWatch(lambda *_: outages.pop(0) if outages else None, told.append)
    with watch.cover(wait := CommitteeWait("main")):
        wait_until(lambda: setattr(wait, "due_s", 0) or len(told) == 2, "two notices")
    assert [text.split(": ")[1].split(".")[0] for text in told] == ["first", "second"]


def test_a_watch_in_use_can_be_pickled():
    watch = CommitteeWatch(slice, print)
    with watch.cover(CommitteeWait("main", due_s=float("inf"))):
        assert isinstance(pickle.loads(pickle.dumps(watch)), CommitteeWatch)
