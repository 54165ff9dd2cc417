"""The file ratings.sqlite3: this buyer's records of sellers, and its latest purchases."""

import sqlite3
from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec.msgpack import decode

from node.agents.ranking.words import IN_PLACE_OF_FAVOURITE
from node.machine.database import LazyDatabase
from protocols.agents.ranking.records import AnswerCounts, TrackRecord

FILE = "ratings.sqlite3"
VERSION = 1
PURCHASES_MAX = 262_144
"""The latest purchases that are kept. An older call can no longer be rated."""
_TABLES = (
    "CREATE TABLE records (capability TEXT PRIMARY KEY, sellers BLOB NOT NULL) STRICT",
    (
        "CREATE TABLE purchases (id TEXT NOT NULL UNIQUE, is_open INTEGER NOT NULL,"
        " hirer TEXT, purchase BLOB NOT NULL) STRICT"
    ),
    "CREATE INDEX open_purchases ON purchases (is_open) WHERE is_open",
    "CREATE INDEX hired_purchases ON purchases (hirer) WHERE hirer IS NOT NULL",
)

Records = dict[bytes, TrackRecord]
"""The records for one capability, by seller."""


class OpenOrder(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The facts about an open task that decide whether it is ordered again elsewhere."""

    request: bytes = b""
    """The JSON of a request for this task alone; empty if it is never ordered again."""
    invited: tuple[bytes, ...] = ()
    substitutes: tuple[bytes, ...] = ()
    """The sellers that were left out of the auction, and are not known for wrong answers."""
    is_refused: bool = False
    is_stranded: bool = False
    """Whether this node has cancelled the task, because its sellers or its hirer had gone."""
    is_bound: bool = False
    """Whether the task is to be cancelled unless its hirer's run gives a result."""


class RatedPurchase(msgspec.Struct, kw_only=True, omit_defaults=True):
    """One call or task of this buyer, or one input of a pack, with its rating so far."""

    capability: str
    committee: bytes = b""
    """The committee of a whole task."""
    hirer: str = ""
    """The run of this node's own agent that has ordered it, if one has."""
    seller: bytes = b""
    favourite: bytes = b""
    """The seller that was expected to win a task; empty if the auction alone decided."""
    price: int = 0
    """A call's price, in millionths of a credit."""
    grant: int | None = None
    """The id of the API token that has bought it."""
    why: str = ""
    """Why a task was meant for the `favourite`."""
    warning: str = ""
    counts: AnswerCounts | None = None
    is_public: bool = False
    rejecter: bytes = b""
    """A seller that has rejected this input before. It was wrong if this result is right."""
    order: OpenOrder | None = None
    successor: bytes = b""
    """The task that has taken this one's place."""

    def explain(self, winner: bytes) -> str:
        """Why `winner` has got the task."""
        return self.why if self.favourite in (b"", winner) else IN_PLACE_OF_FAVOURITE


class RatingStore(LazyDatabase):
    """The stored records and purchases. Async methods raise Problem."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, _TABLES, VERSION, "the ratings of sellers")

    async def read_all(self) -> tuple[dict[str, Records], dict[str, RatedPurchase]]:
        """The records by capability, the latest last, and the open tasks by id."""

        def read(db: sqlite3.Connection) -> tuple[dict[str, Records], dict[str, RatedPurchase]]:
            records = db.execute("SELECT capability, sellers FROM records ORDER BY rowid")
            purchases = db.execute("SELECT id, purchase FROM purchases WHERE is_open")
            return (
                {name: decode(data, type=Records) for name, data in records},
                {id_: decode(data, type=RatedPurchase) for id_, data in purchases},
            )

        return await self._run(read) if self.path.exists() else ({}, {})

    async def read_purchase(self, id_: str) -> RatedPurchase | None:
        def read(db: sqlite3.Connection) -> RatedPurchase | None:
            row = db.execute("SELECT purchase FROM purchases WHERE id = ?", (id_,)).fetchone()
            return decode(row[0], type=RatedPurchase) if row else None

        return await self._run(read) if self.path.exists() else None

    async def read_hired(self, hirer: str) -> dict[str, RatedPurchase]:
        def read(db: sqlite3.Connection) -> dict[str, RatedPurchase]:
            rows = db.execute("SELECT id, purchase FROM purchases WHERE hirer = ?", (hirer,))
            return {id_: decode(data, type=RatedPurchase) for id_, data in rows}

        return await self._run(read) if self.path.exists() else {}

    async def write(
        self, records: Mapping[str, Records | None], purchases: Mapping[str, RatedPurchase]
    ) -> None:
        """Store the changes. None deletes a capability's records."""
        encode = msgspec.msgpack.encode  # here, since the event loop goes on changing the values
        kept = [(name, encode(sellers)) for name, sellers in records.items() if sellers]
        dropped = [(name,) for name, sellers in records.items() if not sellers]
        rows = [
            (id_, each.order is not None, each.hirer or None, encode(each))
            for id_, each in purchases.items()
        ]

        def write(db: sqlite3.Connection) -> None:
            db.executemany("REPLACE INTO records VALUES (?, ?)", kept)
            db.executemany("DELETE FROM records WHERE capability = ?", dropped)
            db.executemany("REPLACE INTO purchases VALUES (?, ?, ?, ?)", rows)
            db.execute(
                "DELETE FROM purchases WHERE NOT is_open"
                " AND rowid <= (SELECT max(rowid) FROM purchases) - ?",
                (PURCHASES_MAX,),
            )

        await self._run(write)
