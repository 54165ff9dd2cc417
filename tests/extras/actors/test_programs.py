"""What a person's class may look like, and what each mistake in it is told."""

import asyncio
import json
import re
import textwrap
import uuid

import msgspec
import pytest

from econode.formats.actor_values import find_dropped_field
from node.extras.actors.programs import ClassProgram, Mistake, TurnEffects, run_message
from protocols.extras.actors.deployment import ActorAddress, compute_id
from protocols.extras.actors.records import ActorProgram, ActorRun, Arguments, MailboxMessage
from tests.extras.actors.one_host import GUEST, OWNER

HEAD = """\
import collections, dataclasses, datetime, zoneinfo, econode
@dataclasses.dataclass
class Item:
    day: datetime.date
class A(econode.Actor):
"""


def run(body, *words, state=b"{}", method="m", caller=OWNER, is_exact=True, **keywords):
    text = msgspec.json.encode(
        ActorProgram(HEAD + textwrap.indent(body, " "), "a.py", "", "", is_exact)
    )
    arguments = msgspec.json.encode(Arguments(list(words), keywords, True))
    message, id_ = MailboxMessage(b"1", caller, method, arguments), compute_id(text)
    job = ActorRun(b"", 1, ActorAddress(OWNER, "a", ""), id_, b"", state, message)
    return asyncio.run(run_message(job, {id_: text}, TurnEffects(job, None)))


def test_fields_come_back_with_their_types_and_are_not_shared():
    body = (
        "items: dict[int, Item] = {}\n"
        "async def m(self, item: Item):\n"
        " self.items[len(self.items)] = item\n"
        " return [self.items[n].day.year for n in range(len(self.items))]"
    )
    first = run(body, '{"day": "2030-01-01"}')
    assert run(body, '{"day": "2031-01-01"}', state=first.state).value == b"[2030,2031]"
    assert run(body, '{"day": "2032-01-01"}').value == b"[2032]"


def test_words_are_read_by_the_types():
    body = "async def m(self, a: str, b: int, c: str | None, d, *e: float): return a, b, c, d, e"
    assert json.loads(run(body, "1", "2", "3", "[4]", "5").value) == ["1", 2, "3", [4], [5.0]]


def test_keywords_find_their_parameters_whatever_the_call_before_gave():
    body = "async def m(self, a: str = '', /, b: int = 0, *, c: str = '', **d: float):\n"
    body += " return a, b, c, d"
    assert run(body, "1", "2").value == b'["1",2,"",{}]'
    assert run(body, "1", c="2", b="3", a="4").value == b'["1",3,"2",{"a":4.0}]'
    assert b"multiple values for argument 'b'" in run(body, "1", "2", b="3").value


@pytest.mark.parametrize(
    ("body", "words", "said"),
    [
        ("def m(self): pass", (), "no method that begins with `async def`"),
        ("n: int\nasync def m(self): pass", (), "`n` needs an initial value"),
        ("n = []\nasync def m(self): pass", (), "`n` needs a type"),
        ("key: str = ''\nasync def m(self): pass", (), "`key` is reserved on every actor"),
        ("async def m(self): self.n = 1", (), "`n` is not a field"),
        ("n: int = 0\nasync def m(self): self.n = 'x'", (), "declared type: Expected `int`"),
        ("async def m(self, n: int): pass", ("x",), "m(n: int): n: Expected `int`"),
        ("async def m(self, n: int): pass", (), "missing a required argument: 'n'"),
        ("async def other(self): pass", (), "no async method 'm', only other"),
        ("async def m(self): await self.actor('a').m()", (), "would wait for itself"),
        ("async def m(self): self.actor('b').m()", (), "b.m() was not awaited"),
        ("async def m(self): self.actor('b@bob').m.send()", (), "(a.py, line 6)"),
        ("async def m(self): self.set_timer(self.m, 0, repeat=True)", (), "takes 0.1 seconds to"),
        ("async def m(self): raise SystemExit(1)", (), "SystemExit: 1 (a.py, line 6)"),
        ("import nowhere", (), "No module named 'nowhere' (a.py, line 6)"),
    ],
)
def test_a_mistake_is_named(body, words, said):
    effect = run(body, *words)
    assert effect.outcome != "done"
    assert said in effect.value.decode()


def test_only_the_owner_reaches_private_methods():
    body = "async def m(self): pass\nasync def _p(self): pass"
    assert [run(body, method="_p", caller=x).outcome for x in (OWNER, GUEST)] == ["done", "failed"]


@pytest.mark.parametrize(
    ("kind", "value", "said"),
    [
        ("dict", "{1: 2}", "x is the dict {1: 2}, and would come back as the dict {'1': 2}"),
        ("list", "[(1, 2)]", "x[0] is the tuple (1, 2), and would come back as the list"),
        ("list", "[{1}]", "x[0] is the set"),
        ("list", "[b'a']", "x[0] is the bytes"),
        ("dict", "{'a': Item(datetime.date.min)}", "x['a'] is the Item"),
        ("float", "float('nan')", "x is the float nan, and would come back as the NoneType"),
        ("dict[str, int]", "collections.Counter('a')", "x is the Counter"),
        ("str", "datetime.date.min", "x is the date"),
        ("Item", "Item(datetime.date.min); self.x.note = 1", "x.note is not a field of Item"),
        ("datetime.datetime", "datetime.datetime.now(zoneinfo.ZoneInfo('UTC'))", "time zone"),
    ],
)
def test_a_state_that_would_come_back_changed_is_refused(kind, value, said):
    effect = run(f"x: {kind} | None = None\nasync def m(self): self.x = {value}")
    assert (effect.outcome, said in effect.value.decode()) == ("failed", True), effect.value


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("dict[int, tuple[str, bytes]]", "{1: ('a', b'b')}"),
        ("set[datetime.date]", "{datetime.date.min, datetime.date.max}"),
        ("list[Item]", "[Item(datetime.date.min)]"),
        ("list[float]", "[1, 0.1]"),
        ("int", "7**60"),
        ("datetime.datetime", "datetime.datetime(2030, 1, 2, tzinfo=datetime.UTC)"),
    ],
)
def test_a_typed_state_comes_back_as_it_was(kind, value):
    body = f"x: {kind} | None = None\nasync def m(self):\n was, self.x = self.x, {value}\n"
    body += " return was == self.x"
    assert run(body, state=run(body).state).value == b"true"


@pytest.mark.parametrize(
    ("field", "state", "place"),
    [
        ("x: list[Item] = []", {"x": [{"day": "2030-01-01", "paid": 5}]}, "`x[].paid`"),
        ("x: dict[int, Item] = {}", {"x": {"1": {"day": "2030-01-01", "a": 5}}}, "`x.1.a`"),
        ("x: set[int] = set()", {"x": [1, 1]}, "`x[]`"),
    ],
)
def test_a_new_program_drops_nothing_unasked(field, state, place):
    def load(body):
        source = HEAD + textwrap.indent(f"{field}\nasync def m(self): pass\n{body}", " ")
        return ClassProgram(ActorProgram(source, "a.py", "", "", True), compute_id(source.encode()))

    with pytest.raises(Mistake, match=re.escape(place)):
        load("").migrate(json.dumps(state).encode())
    assert load("migrate = staticmethod(lambda state: {})").migrate(json.dumps(state).encode())


def test_arguments_and_replies_lose_nothing():
    effect = run("async def m(self, item: Item): pass", '{"day": "2030-01-01", "dya": 1}')
    assert b"item: the parameter's type has no field for `dya`" in effect.value
    assert b"cannot represent NaN" in run("async def m(self): return [float('nan')]").value


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("n: dict[str, int] = collections.Counter()\nasync def m(self): pass", ()),
        ("n: list[int] = (0, 0)\nasync def m(self): pass", ()),
        ("n: list = []\nasync def m(self): self.n.append(('a', 1))", ()),
        ("async def m(self, item: Item): pass", ('{"day": "2030-01-01", "more": 1}',)),
        ("async def m(self): return float('nan')", ()),
        ("async def m(self): self.actor('b').m.send(float('inf'))", ()),
    ],
)
def test_a_program_that_an_earlier_release_deployed_runs_as_it_did(body, words):
    assert run(body, *words, is_exact=False).outcome == "done"
    assert run(body, *words).outcome != "done"


class Sparse(msgspec.Struct, omit_defaults=True, frozen=True, rename="camel", tag=True):
    a_b: int = 0


class Row(msgspec.Struct, array_like=True, omit_defaults=True):
    a: int = 0


@pytest.mark.parametrize("counting", [False, True])
@pytest.mark.parametrize(
    ("kind", "given", "dropped"),
    [
        (Sparse, {"type": "Sparse", "aB": 0}, None),
        (Sparse, {"a_b": 0}, ".a_b"),
        (set[Sparse], [{"aB": 0}, {"aB": 1}], None),
        (set[Sparse], [{"aB": 0}, {"aB": 1, "c": 1}], "[].c"),
        (Row, [0], None),
        (Row, [0, 1], "[]"),
        (dict[float, int], {"1": 0}, None),
        (dict[float, int], {"1": 0, "1.0": 1}, ".1"),
        (dict[float, Sparse], {"1": {}, "2": {"c": 0}}, ".2.c"),
        (dict[uuid.UUID, int], {"A" * 32: 0}, None),
    ],
)
def test_only_what_a_conversion_loses_counts_as_dropped(kind, given, dropped, counting):
    typed = msgspec.convert(given, kind, str_keys=True)
    assert find_dropped_field(given, typed, counting=counting) == dropped
