"""Shows a committee's views as a pycrdt document, for dashboards, live deltas and Yjs clients.

A view is data that is computed (folded) from logs. Balances, scores and tasks come from facts, the
events in the committee's ledger. Cards (sellers' offers) and application data come from peers' own
logs. A bucket is one part of an account's credits, such as `free` or `escrow`.

The document is only an output: this module alone writes it. Updates from others are never applied,
since one could crash the process or make copies diverge silently. Amounts are decimal strings,
since numbers become floats there; keys and ids are hexadecimal.

    stake       account -> {bucket: amount}      the common buckets' account is "common"
    reputation  seller  -> {good, bad, score_ppm}
    tasks       task    -> {state, requester, capability, round, budget, winner, price, ...}
    directory   seller  -> {price_hint, expires_ms, addresses, capabilities}
    data        author  -> namespace -> {key: bytes}, or the number of bytes where they are many

The document is deterministic: the same calls, in the same order and with the same client id, give
the same bytes. The node makes one call for each log entry. Nested values are Y.Maps that are
written key by key, because the order in which a plain dict is written varies between processes.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec
from pycrdt import Array, Doc, Map, Subscription, TransactionEvent

from crdt.facts import COMMON, Bucket, Fact, Score, Snapshot
from crdt.items import Card
from crdt.stake import StakeView
from crdt.tasks import ENDED_STATES, TaskRow, fold_task, get_task

TASKS_MAX = 2_000
"""The most tasks shown. The oldest are dropped first; the ledger keeps them all."""
VALUE_BYTES_SHOWN_MAX = 1_024
"""A longer value of application data is not shown. The document has its length instead, as a
decimal string.
"""

_Fields = Mapping[str, str]


class LedgerDocument:
    """Updates the Yjs document from ledger events (facts), sellers' cards and peers' data."""

    def __init__(self, client_id: int) -> None:
        self._doc: Doc[Any] = Doc(client_id=client_id)
        self._roots: dict[str, Map[Any]] = {
            name: self._doc.get(name, type=Map)
            for name in ("stake", "reputation", "tasks", "directory", "data")
        }
        self._rows: dict[tuple[str, str], Map[Any]] = {}
        self._row_values: dict[tuple[str, str], dict[str, str]] = {}
        self._stake = StakeView()
        self._tasks: dict[bytes, TaskRow] = {}
        self._data: dict[tuple[str, str], dict[str, bytes | str]] = {}
        self._data_maps: dict[tuple[str, ...], Map[Any]] = {}

    def apply_facts(self, facts: Iterable[Fact], time_ms: int) -> None:
        """Apply the facts of one log entry, which happened at the committee's time `time_ms`.

        They are applied in one transaction, so observers get one update. Raises Unbalanced if a
        fact moves credits that its source does not have; the facts before it stay applied.
        """
        stakes: dict[tuple[bytes, Bucket], None] = {}
        tasks: dict[bytes, None] = {}
        scores: list[Score] = []
        with self._doc.transaction():
            try:
                for fact in facts:
                    self._stake.apply(fact)
                    for move in fact.moves:
                        stakes[(move.source, move.source_bucket)] = None
                        stakes[(move.target, move.target_bucket)] = None
                    if (task := self._fold_task(fact, time_ms)) is not None:
                        tasks[task] = None
                    if isinstance(fact, Snapshot):
                        scores += fact.scores
            finally:
                self._write_stakes(stakes)
                self._write_tasks(tasks)
                self._write_scores(scores)

    def restore(
        self,
        balances: Iterable[tuple[bytes, Bucket, int]],
        scores: Iterable[Score],
        tasks: Iterable[TaskRow],
    ) -> None:
        """Replace the shown balances, scores and open tasks with those of a restored state.

        Tasks that were shown as ended stay. Tasks that were shown as open are removed unless in
        `tasks`.
        """
        with self._doc.transaction():
            former = set(self._stake.balances())
            balances = tuple(balances)
            self._stake = StakeView()
            self._stake.restore(balances, ())
            restored = {(account, bucket): None for account, bucket, _ in balances}
            self._write_stakes({**dict.fromkeys(former), **restored})
            self._write_scores(scores)
            for task in [
                task_id for task_id, shown in self._tasks.items() if shown.state not in ENDED_STATES
            ]:
                del self._tasks[task]
                self._remove_row("tasks", task.hex())
            open_tasks = {row.task: row for row in tasks}
            self._tasks.update(open_tasks)
            self._write_tasks(open_tasks)

    def apply_card(self, agent: bytes, card: Card | None) -> None:
        """Show a seller's newest card; None removes it."""
        if card is None and ("directory", agent.hex()) not in self._rows:
            return
        with self._doc.transaction():
            if card is None:
                self._remove_row("directory", agent.hex())
                return
            fields = {"price_hint": str(card.price_hint), "expires_ms": str(card.expires_ms)}
            self._write_row("directory", agent.hex(), fields)
            row = self._rows[("directory", agent.hex())]
            row["addresses"] = Array(list(card.addresses))
            row["capabilities"] = Array(
                [
                    f"{capability.name} {capability.version} {capability.id.hex()}"
                    for capability in card.capabilities
                ]
            )

    def apply_data(self, author: bytes, namespace: str, key: str, value: bytes | None) -> None:
        """Show the author's value under a key; None removes it."""
        namespace_path = (author.hex(), namespace)
        shown: bytes | str | None = value
        if value is not None and len(value) > VALUE_BYTES_SHOWN_MAX:
            shown = str(len(value))
        known = self._data.get(namespace_path, {})
        if known.get(key) == shown:
            return
        with self._doc.transaction():
            if shown is None:
                self._remove_data(namespace_path, key)
            else:
                known = self._data.setdefault(namespace_path, known)
                known[key] = shown
                self._ensure_data_map(namespace_path)[key] = shown

    def list_data(self) -> list[tuple[bytes, str, str]]:
        """Author, namespace and key of each value shown, ascending."""
        return sorted(
            (bytes.fromhex(author), namespace, key)
            for (author, namespace), keys in self._data.items()
            for key in keys
        )

    def snapshot(self) -> bytes:
        """The whole document as a Yjs v1 update."""
        return self._doc.get_update()

    def observe(self, callback: Callable[[bytes], None]) -> Subscription:
        """Call `callback` with the Yjs update of each change; end it with `unobserve`.

        The callback runs inside the call that changes the document and must not raise.
        """

        def on_transaction(event: TransactionEvent) -> None:
            callback(event.update)

        return self._doc.observe(on_transaction)

    def unobserve(self, subscription: Subscription) -> None:
        self._doc.unobserve(subscription)

    def to_dict(self) -> dict[str, object]:
        """The content as plain values."""
        return {name: root.to_py() for name, root in self._roots.items()}

    def _fold_task(self, fact: Fact, time_ms: int) -> bytes | None:
        """Apply a fact to its task's row. Returns the task's id if the row changed."""
        task = get_task(fact)
        if task is None:
            return None
        before = self._tasks.get(task)
        row = fold_task(before, fact, time_ms)
        if row is None or row is before:
            return None
        self._tasks[task] = row
        return task

    def _write_stakes(self, touched: Iterable[tuple[bytes, Bucket]]) -> None:
        changed: dict[bytes, dict[str, str]] = {}
        for account, bucket in touched:
            amount = str(self._stake.get(account, bucket))
            changed.setdefault(account, {})[bucket] = amount
        for account, fields in changed.items():
            self._write_row("stake", "common" if account == COMMON else account.hex(), fields)

    def _write_tasks(self, touched: Iterable[bytes]) -> None:
        for task in touched:
            values = msgspec.structs.asdict(self._tasks[task])
            fields = {name: _format_field(value) for name, value in values.items()}
            del fields["task"]
            self._write_row("tasks", task.hex(), fields)
        while len(self._tasks) > TASKS_MAX:
            oldest = next(iter(self._tasks))
            del self._tasks[oldest]
            self._remove_row("tasks", oldest.hex())

    def _write_scores(self, scores: Iterable[Score]) -> None:
        for score in scores:
            fields = {
                "good": str(score.good),
                "bad": str(score.bad),
                "score_ppm": str(score.score_ppm),
            }
            self._write_row("reputation", score.agent.hex(), fields)

    def _write_row(self, root: str, key: str, fields: _Fields) -> None:
        """Write those fields of a row whose values have changed, in the given order. The row is
        created if it is new.
        """
        row_key = (root, key)
        row = self._rows.get(row_key)
        if row is None:
            row = self._rows[row_key] = Map()
            self._roots[root][key] = row
        known = self._row_values.setdefault(row_key, {})
        for name, value in fields.items():
            if known.get(name) != value:
                known[name] = value
                row[name] = value

    def _ensure_data_map(self, path: tuple[str, ...]) -> Map[Any]:
        """The map at (author,) or (author, namespace), made where it is missing."""
        data_map = self._data_maps.get(path)
        if data_map is None:
            parent = self._roots["data"] if len(path) == 1 else self._ensure_data_map(path[:-1])
            data_map = self._data_maps[path] = Map()
            parent[path[-1]] = data_map
        return data_map

    def _remove_data(self, namespace_path: tuple[str, str], key: str) -> None:
        """Remove a key of application data, and its namespace's and author's maps if they become
        empty.
        """
        del self._data[namespace_path][key]
        del self._data_maps[namespace_path][key]
        if self._data[namespace_path]:
            return
        author, namespace = namespace_path
        del (
            self._data[namespace_path],
            self._data_maps[namespace_path],
            self._data_maps[(author,)][namespace],
        )
        if not len(self._data_maps[(author,)]):
            del self._data_maps[(author,)], self._roots["data"][author]

    def _remove_row(self, root: str, key: str) -> None:
        if self._rows.pop((root, key), None) is not None:
            del self._row_values[(root, key)]
            del self._roots[root][key]


def _format_field(value: object) -> str:
    """Format a field as text; None becomes the empty string."""
    if value is None:
        return ""
    return value.hex() if isinstance(value, bytes) else str(value)
