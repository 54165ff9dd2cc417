"""An in-memory store for a simulated host of actors. A crash loses the data that was not synced.

Actors are replicated in groups. For each group the store holds rows of data and a `PaxosState`: the
host's replication state. A head identifies an entry in the group's sequence of changes.
"""

from collections import defaultdict
from collections.abc import Iterable
from copy import copy

from protocols.extras.actors.messages import GroupHead, GroupRow
from protocols.extras.actors.step import PaxosState


class MemoryStore:
    """Implements `protocols.extras.actors.step.ActorStorage` with dicts, and a copy of them as last
    synced."""

    def __init__(self) -> None:
        self.standings: dict[bytes, PaxosState] = {}
        self.rows: dict[bytes, dict[bytes, GroupRow]] = defaultdict(dict)
        self.sync()

    def sync(self) -> None:
        self._synced = dict(self.standings), {group: dict(x) for group, x in self.rows.items()}

    def crash(self) -> None:
        self.standings, self.rows = self._synced[0], defaultdict(dict, self._synced[1])
        self.sync()

    def list_heads(self, group: bytes) -> list[GroupHead]:
        """The heads of the group's last applied entry and of its accepted but undecided entry, both
        now and as they would be after a crash.
        """
        found = [each[group] for each in (self.standings, self._synced[0]) if group in each]
        accepted = [each.accepted.head for each in found if each.accepted]
        return [*(each.head for each in found if each.head.index), *accepted]

    def has_vote(self, group: bytes) -> bool:
        """Whether this host counts for the group's majority, both now and after a crash."""
        both = (self.standings, self._synced[0])
        return all(group in standings and standings[group].has_vote for standings in both)

    def list_standings(self) -> dict[bytes, PaxosState]:
        return {group: copy(standing) for group, standing in self.standings.items()}

    def save(self, group: bytes, standing: PaxosState) -> None:
        self.standings[group] = copy(standing)

    def get(self, group: bytes, key: bytes) -> bytes | None:
        row = self.rows[group].get(key)
        return None if row is None else row.value

    def put(self, group: bytes, rows: Iterable[GroupRow]) -> None:
        self.rows[group].update((row.key, row) for row in rows)

    def scan(self, group: bytes, after: int) -> list[GroupRow]:
        later = (row for row in self.rows[group].values() if row.index > after)
        return sorted(later, key=lambda row: row.index)

    def list_due(self, group: bytes, date_ms: int, count_max: int) -> list[bytes]:
        due = [(row.due_ms, row.key) for row in self.rows[group].values() if row.due_ms]
        return [key for due_ms, key in sorted(due) if due_ms <= date_ms][:count_max]

    def forget(self, group: bytes, age_ms: int) -> None:
        rows = self.rows[group].items()
        self.rows[group] = {key: row for key, row in rows if not 0 < row.ends_ms <= age_ms}

    def delete(self, group: bytes) -> None:
        self.standings.pop(group, None)
        self.rows.pop(group, None)
