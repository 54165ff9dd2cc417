"""A log lives for ever at a bounded size, and whoever reads it sees the same."""

import random

import msgspec
import pytest

from crdt import log, replica, upkeep
from crdt.directory import Directory
from crdt.exchange import CarriedEntry, LogEntries
from crdt.items import Begin, Card, Data, WorkReceipt, encode_item
from crdt.replica import EntryWithProof, MergeEffect, Replica, ReplicaFull
from identity import schema
from identity.errors import InvalidBytes
from tests.crdt.logs import KEYS, make_chain, make_replica, prove
from tests.crdt.test_antientropy import World

KEY = KEYS[0]
ME = KEY.public
CARD = Card((), ("/ip4/127.0.0.1/tcp/1",), 7, 99)


class Reader:
    """A replica with the fold over it."""

    def __init__(self) -> None:
        self.replica, self.directory = make_replica(), Directory()

    def take(self, change: MergeEffect) -> MergeEffect:
        list(self.directory.follow(self.replica, change))
        return change

    def look(self) -> dict:
        values = {place: each.value for place, each in self.directory.list_data(ME).items()}
        return {"card": self.directory.get_card(ME), **values}


class Writer(Reader):
    def write(self, *items: bytes) -> EntryWithProof:
        position = self.replica.get_count(ME)
        entry = log.append(ME, position, self.replica.get_head(ME), position, items)
        proven = prove(entry, KEY)
        self.take(self.replica.merge(proven))
        return proven

    def shorten(self) -> list[EntryWithProof]:
        done = []
        while items := upkeep.plan_begin(self.replica, self.directory, ME):
            done.append(self.write(*items))
        return done


@pytest.fixture
def tiny(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upkeep, "ENTRIES_KEPT_MAX", 20)
    monkeypatch.setattr(upkeep, "AGAIN_BYTES_MAX", 400)
    monkeypatch.setattr(replica, "LOG_ENTRIES_MAX", 40)


@pytest.mark.usefixtures("tiny")
def test_a_log_goes_on_for_ever_and_says_the_same_to_everybody() -> None:
    chance = random.Random(3)
    writer, follower = Writer(), Reader()
    said = {}
    written = [writer.write(encode_item(CARD))]
    for number in range(300):
        key = f"key-{chance.randrange(12)}"
        value = None if chance.random() < 0.2 else b"%d" % number * chance.randrange(1, 9)
        written += [writer.write(encode_item(Data("n", key, value))), *writer.shorten()]
        said[("n", key)] = value
        assert len(list(writer.replica.iterate(ME))) <= 20
    for proven in written:
        follower.take(follower.replica.merge(proven))
    held = {place: value for place, value in said.items() if value is not None}
    assert writer.look() == follower.look() == {"card": CARD, **held}

    newcomer = Reader()
    begin = writer.replica.get_begin(ME)
    assert begin is not None
    newcomer.take(newcomer.replica.merge_begin(begin))
    for proven in writer.replica.entries_since(ME, 0, count_max=99, bytes_max=1 << 20):
        newcomer.take(newcomer.replica.merge(proven))
    assert newcomer.look() == writer.look()
    roots = {each.replica.get_root() for each in (writer, follower, newcomer)}
    assert len(roots) == 1
    assert {each.replica.get_bytes(ME) for each in (writer, newcomer)} == {
        sum(
            p.count_bytes()
            for p in writer.replica.entries_since(ME, 0, count_max=99, bytes_max=1 << 20)
        )
    }


def test_a_log_that_is_full_already_is_shortened(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica, "LOG_ENTRIES_MAX", 100)
    writer = Writer()
    writer.write(encode_item(CARD), encode_item(Data("n", "kept", b"value")))
    for number in range(99):
        writer.write(encode_item(WorkReceipt(bytes(32), number, ME, "poor")))
    with pytest.raises(ReplicaFull):
        writer.write(encode_item(CARD))
    monkeypatch.setattr(upkeep, "ENTRIES_KEPT_MAX", 50)
    assert len(writer.shorten()) == 1
    writer.write(encode_item(Data("n", "new", b"value")))
    assert writer.look() == {"card": CARD, ("n", "kept"): b"value", ("n", "new"): b"value"}


def test_a_replica_that_others_filled_has_room_for_a_card(monkeypatch: pytest.MonkeyPatch) -> None:
    large = [make_chain(key, 12) for key in KEYS[1:3]]
    monkeypatch.setattr(replica, "REPLICA_BYTES_MAX", sum(p.count_bytes() for p in large[0]))
    monkeypatch.setattr(replica, "LOG_BYTES_RESERVED", 4 * large[0][0].count_bytes())
    writer = Writer()
    for proven in large[0]:
        writer.replica.merge(proven)
    for proven in large[1][:4]:
        writer.replica.merge(proven)
    with pytest.raises(ReplicaFull):
        writer.replica.merge(large[1][4])
    writer.write(encode_item(CARD))
    while True:
        try:
            writer.write(encode_item(Data("n", "key", b"value")))
        except ReplicaFull:
            break
    writer.write(*upkeep.plan_begin(writer.replica, writer.directory, ME, is_full=True))
    writer.write(encode_item(Data("n", "key", b"more")))
    assert writer.look() == {"card": CARD, ("n", "key"): b"more"}


@pytest.mark.usefixtures("tiny")
@pytest.mark.parametrize("seed", range(4))
def test_whoever_lacks_the_beginning_takes_the_log_up_where_it_begins(seed: int) -> None:
    world = World(3, seed, loss=0.3)
    writer = Writer()
    writer.replica = world.replicas[0]
    for number in range(90):
        writer.write(encode_item(Data("n", f"{number % 5}", b"%d" % number)))
        writer.shorten()
        if number == 30:
            assert world.run(80)
    assert world.run(80)
    assert {each.get_start(ME) for each in world.replicas} == {writer.replica.get_start(ME)}
    assert writer.replica.get_start(ME) > 60
    assert all(each.is_whole(ME) for each in world.replicas)


class EarlierEntries(msgspec.Struct, frozen=True, tag_field="type", tag="log_entries"):
    """What releases before logs had beginnings read of `LogEntries`."""

    author: log.Author
    count: int
    entries: tuple[CarriedEntry, ...]
    fork: bytes | None = None


@pytest.mark.usefixtures("tiny")
def test_earlier_releases_read_the_log_as_long_as_they_keep_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """They hold the whole chain, skip what they do not know, and have the same root."""
    writer, written = Writer(), []
    for number in range(30):
        written.append(writer.write(encode_item(Data("n", f"{number % 5}", b"%d" % number))))
        written += writer.shorten()
    with monkeypatch.context() as earlier:
        earlier.setattr(replica, "read_begin", lambda _: None)
        held = make_replica()
        for proven in written:
            held.merge(proven)
        assert len(list(held.iterate(ME))) == len(written) > 30
        assert held.get_root() == writer.replica.get_root()
        assert held.get_weight() == writer.replica.get_weight()
    begin = writer.replica.get_begin(ME)
    assert begin is not None
    carried = CarriedEntry(begin.entry, begin.proof)
    data = schema.encode(LogEntries(ME, 31, (carried,), None, carried))
    read = schema.decode(data, EarlierEntries, size_max=len(data))
    assert read.entries[0].entry == begin.entry


def make_shortened(count: int, begin: int) -> tuple[Writer, list[EntryWithProof]]:
    writer = Writer()
    written = [writer.write(encode_item(Data("n", f"{n}", b"value"))) for n in range(count)]
    return writer, [*written, writer.write(encode_item(Begin(begin)))]


@pytest.mark.parametrize("position", range(8))
def test_a_fork_is_proven_and_freezes_a_shortened_log(position: int) -> None:
    """Wherever it is, all who hear of it come together."""
    writer, written = make_shortened(6, 4)
    written.append(writer.write(b"after"))
    previous = b"x" * 32 if position else bytes(32)
    other = prove(log.append(ME, position, previous, 0, [b"fork"]), KEY)
    proof = replica.ForkProof.make(ME, position, written[position].proof, other.proof)
    world = World(3, position, loss=0.0)
    for proven in written[:5]:
        world.replicas[0].merge(proven)
    for held in world.replicas[1:]:
        for proven in written:
            held.merge(proven)
    world.replicas[2].merge_fork(proof.encode())
    assert world.run(60)
    assert {each.get_fork(ME) for each in world.replicas} == {proof}
    assert all(each.get_count(ME) <= position for each in world.replicas)


def test_two_branches_behind_a_beginning_prove_a_fork() -> None:
    _, written = make_shortened(6, 4)
    held = make_replica()
    held.merge_begin(written[6])
    branch = prove(log.append(ME, 6, written[5].entry.header.hash(), 9, [b"other"]), KEY)
    assert held.merge(branch).fork is not None


def test_nobody_is_led_astray_by_a_beginning() -> None:
    writer, written = make_shortened(6, 4)
    held = Replica(writer.replica._prover)
    unsigned = EntryWithProof(written[6].entry, written[5].proof)
    with pytest.raises(InvalidBytes):
        held.merge_begin(unsigned)
    assert held.merge_begin(written[5]) == MergeEffect()  # says no beginning
    far = prove(log.append(ME, 1 << 62, bytes(31) + b"x", 0, [encode_item(Begin(1 << 62))]), KEY)
    with pytest.raises(InvalidBytes):
        held.merge_begin(far)
    later = prove(log.append(ME, 0, bytes(32), 0, [encode_item(Begin(5))]), KEY)
    assert held.merge(later).entries == (later,)
    assert held.get_start(ME) == 0
    message = LogEntries(KEYS[1].public, 1, (CarriedEntry(later.entry, later.proof),))
    with pytest.raises(InvalidBytes):
        World(2, 0, 0).nodes[0].handle(bytes([1]), message)


class Crowd(World):
    """Replicas with a directory each, over a network that loses a fifth."""

    def __init__(self, seed: int) -> None:
        super().__init__(3, seed, loss=0.2)
        self.readers = [Reader() for _ in self.replicas]
        for reader, held, node in zip(self.readers, self.replicas, self.nodes, strict=True):
            reader.replica = held
            node._on_change = reader.take


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("forks", [0.0, 0.04])
def test_whatever_an_author_lets_go_all_read_the_same(seed: int, forks: float) -> None:
    """Also one that lets go what it has not said again, and one that forks anywhere."""
    crowd = Crowd(seed)
    chance, tips = crowd.random, list[EntryWithProof | None]([None])
    for step in range(60):
        branch = chance.randrange(len(tips))
        base = tips[branch]
        position = base.entry.header.position + 1 if base else 0
        previous = base.entry.header.hash() if base else bytes(32)
        items = [encode_item(Data("n", f"{chance.randrange(4)}", b"%d" % step))]
        if position and chance.random() < 0.15:
            begin = chance.randrange(max(0, position - 5), position + 1)
            items.insert(0, encode_item(Begin(begin)))
        entry = log.append(ME, position, previous, step, items)
        tips[branch] = written = prove(entry, KEY)
        if chance.random() < forks:
            tips.append(base)
        home = crowd.readers[branch % len(crowd.readers)]
        home.take(home.replica.merge(written))
        if chance.random() < 0.3:
            crowd.run(1)
    assert crowd.run(150)
    looks = [reader.look() for reader in crowd.readers]
    assert looks[0] == looks[1] == looks[2]
