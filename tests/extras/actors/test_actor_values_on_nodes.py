"""What programs pass to actors, and which of their methods a token reaches."""

import dataclasses
import datetime

import pytest

import econode
from tests.system.holder import Holder
from tests.system.network import run_alone

DESK = """
import dataclasses, datetime, econode
@dataclasses.dataclass
class Guest:
    name: str
class Desk(econode.Actor):
    async def book(self, guest: Guest, rooms: set[int], day: datetime.date,
                   prices: dict[int, bytes]):
        return repr((guest.name, rooms, day.year, prices))
    async def _wipe(self): return "wiped"
"""


@dataclasses.dataclass
class Guest:
    name: str


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("desk")
    (folder / "desk.py").write_text(DESK)
    with run_alone(folder) as node:
        assert node.econode("actor", "deploy", "desk", folder / "desk.py").code == 0
        yield node


def test_arguments_arrive_with_their_types_or_are_refused(node):
    with econode.connect(node.home.path) as client:
        desk = client.actor("desk")
        reply = desk.book(Guest("A"), {1}, datetime.date(2030, 1, 2), prices={12: b"x"})
        assert reply == "('A', {1}, 2030, {12: b'x'})"
        for wrong in (object(), float("nan")):
            with pytest.raises(econode.Error, match=r"the arguments of book\(\) cannot be sent"):
                desk.book(wrong)


@pytest.mark.parametrize("may", ["trade", "operate"])
def test_no_token_but_the_owners_reaches_a_private_method(node, may):
    holder, body = Holder(node, may, may), {"actor": "desk", "method": "_wipe"}
    for verb in ("call", "send"):
        assert holder.ask("POST", f"/v1/actors/{verb}", json=body).status_code == 403
    assert "wiped" in node.econode("actor", "call", "desk", "_wipe").out
