"""An author recovers from failed writes and old snapshots, and replicas agree on generations."""

import pytest

from crdt import log
from crdt.directory import Directory
from crdt.exchange import CarriedEntry, LogEntries
from crdt.items import Begin, Data, encode_item
from crdt.own_log import RENEWAL_WINDOW_MS, RENEWALS_MAX, LogEnded, OwnLog
from crdt.replica import BEGIN_POSITION_MAX, GENERATION_POSITIONS, ReplicaFull
from tests.crdt.logs import NETWORK, make_replica, prove
from tests.crdt.test_upkeep import KEY, ME, Crowd


class Author:
    """One process of the author, started from the entries on its `disk`."""

    def __init__(self, disk=()):
        self.replica = make_replica()
        self.directory = Directory()
        self.log = OwnLog(NETWORK, KEY, self.replica, self.directory, self.take)
        for proven in disk:
            self.take(self.replica.merge(proven))

    def take(self, change):
        list(self.log.fold(change))

    def set(self, key, value):
        self.log.append([encode_item(Data("n", key, value))], 0)
        return self.log.unstored[-1]

    def read(self):
        return {key: each.value for key, each in self.directory.list_namespace(ME, "n").items()}


def test_a_new_log_repeats_what_the_fork_cut_off():
    before = Author()
    snapshot = [before.set("kept", b"1"), before.set("removed", b"1")]
    forgotten = before.set("forgotten", b"1")
    after = Author(snapshot)
    after.set("removed", None)
    large = {f"large-{n}": bytes(65_536) for n in range(9)}
    for key, value in large.items():
        after.set(key, value)
    after.take(after.replica.merge(forgotten))
    with pytest.raises(LogEnded):
        after.set("refused", b"")
    after.log.renew(0, 0)
    reader = Author([*snapshot, forgotten, *after.log.unstored, forgotten])
    assert reader.read() == after.read() == {"kept": b"1", **large}
    assert not reader.directory.is_frozen(ME)
    assert reader.replica.get_root() == after.replica.get_root()


def test_no_part_of_a_message_has_an_unstored_signature():
    author = Author()
    written = [author.set("key", b"%d" % n) for n in range(2)]
    carried = tuple(CarriedEntry(each.entry, each.proof) for each in written)
    assert author.log.mark_stored(0) == [LogEntries(ME, 1, carried[:1])]
    message = LogEntries(ME, 2, carried, b"fork")
    assert author.log.without_unstored(message) == LogEntries(ME, 2, carried[:1])
    assert author.log.without_unstored(LogEntries(ME, 2, carried, None, carried[1])).begin is None
    author.log.mark_stored(1)
    assert author.log.without_unstored(message) == message


def test_renewals_and_positions_are_bounded():
    author = Author()
    author.log.restart(GENERATION_POSITIONS - 2, 0)
    assert author.log.has_ended
    for _ in range(RENEWALS_MAX):
        assert author.log.may_renew(0)
        author.log.renew(0, 0)
    assert not author.log.may_renew(RENEWAL_WINDOW_MS - 1)
    assert author.log.may_renew(RENEWAL_WINDOW_MS)
    author.log.restart(BEGIN_POSITION_MAX, 0)
    with pytest.raises(ReplicaFull, match="new key"):
        author.log.renew(0, 0)


@pytest.mark.parametrize("seed", range(40))
def test_replicas_agree_however_a_cheat_forks_and_begins(seed):
    crowd = Crowd(seed)
    chance = crowd.random
    tips = [(0, log.GENESIS_PREVIOUS)] * len(crowd.readers)
    for step in range(30):
        branch = chance.randrange(len(tips))
        position, previous = tips[branch]
        items = [encode_item(Data("n", f"{chance.randrange(4)}", b"%d" % step))]
        if chance.random() < 0.2:
            generation = position // GENERATION_POSITIONS + 1
            position = generation * GENERATION_POSITIONS + chance.choice([0, 0, 0, -1, -3])
            previous = b"x" * 32
            items.insert(0, encode_item(Begin(position)))
        proven = prove(log.append(ME, position, previous, step, items), KEY)
        tips[branch] = (position + 1, proven.entry.header.hash())
        home = crowd.readers[branch]
        weight = home.replica.get_weight()
        home.take(home.replica.merge(proven))
        assert home.replica.get_weight() >= weight
        if chance.random() < 0.3:
            crowd.run(1)
    assert crowd.run(150)
    seen = [(each.look(), each.directory.is_frozen(ME)) for each in crowd.readers]
    assert seen[0] == seen[1] == seen[2]
