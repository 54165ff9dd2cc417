"""Keeps the price that the owner has agreed to, for each seller and kind of work.

The first purchase sets it, and only the owner's yes raises it, so small steps cannot creep past
the limit. A price has several parts, such as that of a second, and each has its own limit.
"""

import shlex
from collections import Counter
from collections.abc import Mapping
from math import inf
from typing import Annotated, Literal

import msgspec

from identity.keys import compute_peer_id
from identity.schema import U63, Key
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem
from protocols.calls.rates import MICRO, Rates

FILE = "agreed-prices.json"
FILE_BYTES_MAX = 1 << 23
ENTRIES_MAX = 8_192
FACTOR_MAX = 10
COMMANDS, FUNCTIONS = "commands", "functions"
_USUAL_SECOND = MICRO // 10
"""The default price of a second. Time that was free at first counts as agreed at this price."""
_LOSS = "the next purchase at each seller then sets its price"

Part = Literal["call", "input", "output", "second", "lease"]
Price = Mapping[Part, int]
"""Millionths of a credit for each unit. A part that a way of buying lacks is left out."""
_UNITS: dict[Part, tuple[str, int]] = {
    "call": ("a call", MICRO),
    "input": ("a million bytes or tokens of input", 1),
    "output": ("a million bytes or tokens of output", 1),
    "second": ("a second", MICRO),
    "lease": ("a second of allowed time", MICRO),
}


class _Entry(msgspec.Struct):
    """`asked` has the lowest refused amount of each part, so that a yes never agrees to more than
    the owner was shown."""

    seller: Key
    work: str
    agreed: dict[Part, U63]
    asked: dict[Part, U63] = {}


class _File(msgspec.Struct, frozen=True):
    format: Literal[1]
    prices: Annotated[list[_Entry], msgspec.Meta(max_length=ENTRIES_MAX)]


def name_capability(name: str) -> str:
    """The kind of work of a capability. It has no version, which a seller could raise at will."""
    return f"capability:{name}"


def price_call(rates: Rates) -> Price:
    return {"call": rates.per_call, "input": rates.per_input, "output": rates.per_output}


def price_time(per_ms: int, per_byte: int = 0) -> Price:
    if not per_ms:
        return {"second": _USUAL_SECOND}
    return {"second": 1_000 * per_ms, "input": per_byte}


def suggest_accepting(seller: bytes, work: str) -> str:
    command = f"econode peers --accept-price {compute_peer_id(seller)} --work {shlex.quote(work)}"
    return f"the node's owner agrees by `{command}`"


class AgreedPrices:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._path = node.home.path / FILE
        self._damage: Problem | None = None
        self._warning = ""
        stored = None
        try:
            stored = read_json(self._path, _File, FILE_BYTES_MAX, _LOSS)
        except Problem as problem:
            self._damage = problem
        self._entries = {(x.seller, x.work): x for x in (stored.prices if stored else ())}

    def list_alarms(self) -> list[str]:
        return [self._explain_damage()] if self._damage else []

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    def _explain_damage(self) -> str:
        assert self._damage is not None
        return f"{self._damage.detail}, so no price counts as agreed; {self._damage.remedy}"

    def find_objection(self, seller: bytes, work: str, price: Price) -> str:
        """Why this price takes a new yes or a budget; empty if it does not."""
        if seller in self._node.own_machines:
            return ""
        if self._damage:
            return self._explain_damage()
        if (entry := self._entries.get((seller, work))) is None:
            return ""
        agreed = entry.agreed
        dear = {x: n for x, n in price.items() if x in agreed and n > FACTOR_MAX * agreed[x]}
        if not dear:
            return ""
        if lower := {x: n for x, n in dear.items() if n < entry.asked.get(x, inf)}:
            entry.asked = entry.asked | lower
            self._save()
        part, amount = next(iter(dear.items()))
        unit, scale = _UNITS[part]
        asked, before = (f"{number / scale:,.10g}" for number in (amount, agreed[part]))
        return f"its price for {work} is {asked} credits {unit}, over ten times the agreed {before}"

    def check(self, seller: bytes, work: str, price: Price) -> None:
        """Raises Problem if this price takes a new yes or a budget."""
        if objection := self.find_objection(seller, work, price):
            detail = f"seller {compute_peer_id(seller)}: {objection}"
            accepting = suggest_accepting(seller, work)
            remedy = f"give a budget that covers it, or {accepting}; nothing was paid"
            raise Problem("too-dear", detail, remedy=remedy, status=409)

    def note_purchase(self, seller: bytes, work: str, price: Price) -> None:
        """Keep the parts of the price that are bought there for the first time."""
        entry = self._entries.get((seller, work)) or _Entry(seller, work, {})
        if price.keys() <= entry.agreed.keys():
            return
        entry.agreed = {**price, **entry.agreed}
        self._entries[seller, work] = entry
        if len(self._entries) > ENTRIES_MAX:  # one seller's many products must not push others out
            counts = Counter(key for key, _ in self._entries)
            busiest = counts.most_common(1)[0][0]
            del self._entries[next(key for key in self._entries if key[0] == busiest)]
        self._save()

    def list_refused(self) -> list[tuple[bytes, str]]:
        """The sellers and kinds of work whose prices wait for a yes."""
        return [key for key, entry in self._entries.items() if entry.asked]

    def accept(self, seller: bytes, work: str | None = None) -> None:
        """Agree to the refused prices of a seller, or only to that of one kind of `work`. Raises
        Problem."""
        if self._damage:
            raise self._damage
        for entry in self._entries.values():
            if entry.seller == seller and work in (None, entry.work):
                entry.agreed, entry.asked = entry.agreed | entry.asked, {}
        write_json(self._path, _File(1, list(self._entries.values())))

    def _save(self) -> None:
        if self._damage:
            return
        try:
            write_json(self._path, _File(1, list(self._entries.values())))
            self._warning = ""
        except Problem as problem:
            self._warning = f"{problem.detail}; {problem.remedy}"
