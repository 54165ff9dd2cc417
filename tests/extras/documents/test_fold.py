"""The pure fold of documents: edits do what they say, and any order gives one result."""

import hashlib
import random
import sys

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from identity import schema
from identity.errors import InvalidBytes
from protocols.memory import documents_text
from protocols.memory.documents import (
    PRESENT,
    AuthoredOperation,
    CounterAddition,
    MapEntry,
    Put,
    SharedDocument,
    decode_operation,
)
from protocols.memory.documents_text import Splice, Stretch, TextAnchor


class Writer:
    def __init__(self, name):
        self.name, self.held, self.document = name.encode(), {}, SharedDocument()

    @property
    def text(self):
        return self.document.get_text("t").value

    def do(self, operation):
        data = schema.encode(operation)
        id_ = hashlib.sha256(b"%s%d%s" % (self.name, len(self.held), data)).digest()
        self.held[id_] = AuthoredOperation(id_, self.name, decode_operation(data))
        self.document.add([self.held[id_]])
        return id_

    def splice(self, start, length, text):
        return self.do(self.document.get_text("t").make_splice(start, length, text))

    def put(self, kind, key, value):
        self.do(self.document.make_put(kind, "f", {key: value}))

    def values(self, kind, key):
        return sorted(self.document.collections[kind, "f"].get(key, {}).values())


def meet(*writers):
    everything = {id_: each for writer in writers for id_, each in writer.held.items()}
    for writer in writers:
        writer.held = dict(everything)
        writer.document.add(everything.values())


def describe(document):
    texts = {field: text.value for field, text in document.texts.items()}
    return document.version, document.counters, document.collections, texts


def read_plainly(operations):
    """The text as docs/extras/documents.md defines it, character by character."""
    splices = {x.id: x.operation for x in operations if isinstance(x.operation, Splice)}
    gone = {(x.id, i) for y in splices.values() for x in y.deleted for i in range(x.start, x.end)}
    places = {}
    for id_, splice in splices.items():
        held = [x for x in splice.anchors if x.id in splices and x.offset < len(splices[x.id].text)]
        is_first = held[:1] == list(splice.anchors[:1])
        places.setdefault(held[0] if held else None, []).append((is_first, id_))

    def read(place):
        for _, id_ in sorted(places.get(place, ())):
            for i, letter in enumerate(splices[id_].text):
                yield from read(TextAnchor(id_, i, False))
                yield from letter * ((id_, i) not in gone)
                yield from read(TextAnchor(id_, i, True))

    return "".join(read(None))


@pytest.fixture
def small_blocks(monkeypatch):
    monkeypatch.setattr(documents_text, "_BLOCK_PIECES", 3)


NUMBER = st.integers(0, 1000)
VERBS = st.sampled_from(["splice", "splice", "splice", "count", "put", "meet"])


@pytest.mark.full
@pytest.mark.usefixtures("small_blocks")
@settings(max_examples=150, deadline=None, derandomize=True)
@given(st.lists(st.tuples(st.integers(0, 3), VERBS, NUMBER, NUMBER), min_size=15, max_size=50))
def test_four_partitioned_writers_lose_nothing_and_end_equal(steps):
    writers = [Writer(name) for name in "abcd"]
    letters = map(chr, range(0x1F600, 0x1F800))
    total, written, deleted, seen = 0, set(), set(), []
    for who, verb, x, y in steps:
        writer = writers[who]
        if verb == "splice":
            before, new = writer.text, "".join(next(letters) for _ in range(y % 4))
            start = x % (len(before) + 1)
            end = min(len(before), start + y // 4 % 3)
            writer.splice(start, end - start, new)
            assert writer.text == before[:start] + new + before[end:]
            written |= set(new)
            deleted |= set(before[start:end])
            seen.append(writer.text)
        elif verb == "count":
            writer.do(CounterAddition("n", x - y))
            total += x - y
        elif verb == "put":
            writer.put("map", str(x % 2), str(y) if y % 4 else None)
            assert writer.values("map", str(x % 2)) == ([str(y)] if y % 4 else [])
        else:
            meet(writer, writers[x % 4])
    meet(*writers)
    final, operations = writers[0].text, list(writers[0].held.values())
    assert sorted(final) == sorted(written - deleted)
    for text in seen:  # what anybody once saw in some order stays in that order
        assert [c for c in final if c in text] == [c for c in text if c in final]
    assert writers[0].document.counters.get("n", 0) == total
    random.Random(len(steps)).shuffle(operations)
    stepwise = SharedDocument()
    for count, each in enumerate(operations, 1):
        stepwise.add([each])
        assert stepwise.get_text("t").value == read_plainly(operations[:count])
    for other in (stepwise, SharedDocument(operations), *(each.document for each in writers)):
        assert describe(other) == describe(writers[0].document)
    honest = [each.operation for each in operations if each.author != b"d"]
    closed = SharedDocument(each for each in operations if each.author != b"d").get_text("t").value
    theirs = {c for each in honest if isinstance(each, Splice) for c in each.text}
    assert theirs - deleted <= set(closed) <= theirs


@pytest.mark.usefixtures("small_blocks")
@pytest.mark.parametrize("seed", range(40))
def test_splices_that_no_editor_would_make_merge_as_defined(seed):
    chance, operations = random.Random(seed), []

    def choose():
        return chance.choice(operations).id, chance.randrange(4)

    for _ in range(40):
        count = chance.randrange(3) if operations else 0
        anchors = tuple(TextAnchor(*choose(), chance.random() < 0.5) for _ in range(count))
        deleted = tuple(Stretch(*choose(), chance.randrange(5)) for _ in range(count // 2 * 2))
        text = "".join(chr(chance.randrange(256, 4096)) for _ in range(chance.randrange(4)))
        operations.append(
            AuthoredOperation(chance.randbytes(32), b"a", Splice("t", deleted, anchors, text))
        )
    if seed % 2:
        chance.shuffle(operations)
    document = SharedDocument()
    for end in range(2, 38, 2):
        document.add(operations[end - 2 : end])
        text = document.texts["t"]
        assert (text.value, text.size) == (read_plainly(operations[:end]), len(text.value))


def test_an_edit_of_a_long_document_runs_few_more_lines_than_one_of_a_short():
    ann, chance, lines = Writer("ann"), random.Random(0), []

    def edit(count):
        for n in range(count):
            size = ann.document.get_text("t").size
            ann.splice(chance.randint(0, max(size - 1, 0)), min(size, n % 2), "abc")
            ann.put("map", str(n), "1")

    def trace(*_):
        lines[-1] += 1
        return trace

    for count in (300, 3_000):
        edit(count)
        lines.append(0)
        former = sys.gettrace()
        sys.settrace(trace)
        try:
            edit(100)
        finally:
            sys.settrace(former)
    assert lines[1] < 1.5 * lines[0]


def test_adding_wins_and_concurrent_values_are_all_shown():
    ann, bob = Writer("ann"), Writer("bob")
    ann.put("set", '"x"', PRESENT)
    meet(ann, bob)
    ann.put("set", '"x"', None)
    bob.put("set", '"x"', PRESENT)
    ann.put("map", "k", "1")
    bob.put("map", "k", "2")
    meet(ann, bob)
    assert (ann.values("set", '"x"'), ann.values("map", "k")) == ([PRESENT], ["1", "2"])
    ann.put("map", "k", "3")
    assert ann.values("map", "k") == ["3"]


def test_concurrent_typing_is_not_interleaved():
    ann, bob = Writer("ann"), Writer("bob")
    ann.splice(0, 0, "[]")
    meet(ann, bob)
    for writer, word in ((ann, "hello"), (bob, "WORLD")):
        for i, letter in enumerate(word, 1):
            writer.splice(i, 0, letter)
    meet(ann, bob)
    assert ann.text in ("[helloWORLD]", "[WORLDhello]")


def test_closing_undoes_an_author_and_keeps_what_others_built_on_it():
    ann, eve = Writer("ann"), Writer("eve")
    ann.splice(0, 0, "one three")
    ann.put("map", "k", "1")
    meet(ann, eve)
    eve.splice(4, 5, "SPAM")
    eve.put("map", "k", "666")
    meet(ann, eve)
    ann.splice(6, 0, "two ")
    ann.document = SharedDocument(each for each in ann.held.values() if each.author == b"ann")
    assert (ann.text, ann.values("map", "k")) == ("one two three", ["1"])


def test_places_that_do_not_exist_harm_nothing():
    ann = Writer("ann")
    first = ann.splice(0, 0, "abc")
    ann.do(Splice("t", (Stretch(first, 2, 1), Stretch(first, 2, 999)), (), ""))
    ann.do(Splice("t", (), (TextAnchor(first, 3, True), TextAnchor(bytes(32), 0, False)), "x"))
    assert ann.text in ("abx", "xab")
    with pytest.raises(IndexError, match="up to 3, got 2 to 4"):
        ann.splice(2, 2, "")


def test_a_long_chain_needs_no_recursion():
    ids = [n.to_bytes(32) for n in range(5001)]
    chain = (Splice("t", (), (TextAnchor(each, 0, True),), "x") for each in ids)
    operations = [
        AuthoredOperation(id_, b"a", each) for id_, each in zip(ids[1:], chain, strict=False)
    ]
    assert SharedDocument(operations).texts["t"].value == "x" * 5000


@pytest.mark.parametrize(
    ("kind", "key", "value"),
    [
        ("map", "k", "{"),
        ("map", "k", "NaN"),
        ("map", "k", "1e999"),
        ("map", "k", "9" * 5000),
        ("map", "k", '"\\ud800"'),
        ("map", "k", "[" * 40 + "]" * 40),
        ("map", "k", "[" * 50_000 + "]" * 50_000),
        ("set", '{"b":1,"a":2}', PRESENT),
    ],
    ids=range(8),
)
def test_a_value_that_is_not_plain_json_is_refused(kind, key, value):
    with pytest.raises(InvalidBytes):
        decode_operation(schema.encode(Put("f", kind, (MapEntry(key, value, ()),))))


def test_an_insertion_at_each_link_of_a_long_chain_costs_no_quadratic_work():
    lines = []

    def trace(*_):
        lines[-1] += 1
        return trace

    def hang(first, count, text):
        splices = (
            Splice("t", (), (TextAnchor(n.to_bytes(32), 0, True),), text) for n in range(count)
        )
        return [
            AuthoredOperation(n.to_bytes(32), b"a", each) for n, each in enumerate(splices, first)
        ]

    for count in (100, 800):
        document, later = SharedDocument(hang(1, count, "x")), hang(1_000, count, "y")
        lines.append(0)
        former = sys.gettrace()
        sys.settrace(trace)
        try:
            document.add(later)
        finally:
            sys.settrace(former)
        assert describe(document) == describe(SharedDocument(hang(1, count, "x") + later))
    assert lines[1] < 12 * lines[0]
