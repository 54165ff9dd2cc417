"""What a person's class may look like, and what each mistake in it is told."""

import asyncio
import json
import textwrap

import msgspec
import pytest

from node.actors.programs import Turn, run_message
from protocols.actors.deployment import ActorAddress, compute_id
from protocols.actors.records import Arguments, Message, Program, Run
from tests.actors.one_host import GUEST, OWNER

HEAD = """\
import dataclasses, datetime, econode
@dataclasses.dataclass
class Item:
    day: datetime.date
class A(econode.Actor):
"""


def run(body, *words, state=b"{}", method="m", caller=OWNER, **keywords):
    text = msgspec.json.encode(Program(HEAD + textwrap.indent(body, " "), "a.py", "", ""))
    arguments = msgspec.json.encode(Arguments(list(words), keywords, True))
    message, id_ = Message(b"1", caller, method, arguments), compute_id(text)
    job = Run(b"", 1, ActorAddress(OWNER, "a", ""), id_, b"", state, message)
    return asyncio.run(run_message(job, {id_: text}, Turn(job, None)))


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
        ("n: int\nasync def m(self): pass", (), "`n` needs a value to begin with"),
        ("n = []\nasync def m(self): pass", (), "`n` needs a type"),
        ("key: str = ''\nasync def m(self): pass", (), "every actor has `key` already"),
        ("async def m(self): self.n = 1", (), "`n` is no field"),
        ("n: int = 0\nasync def m(self): self.n = 'x'", (), "the field `n`: Expected `int`"),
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
