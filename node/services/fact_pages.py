"""Reads the events recorded in one committee's log a page at a time, filtered by their kind or by
what they are about, such as a task."""

from node.ledger.history import make_place
from node.ledger.rows import FactRow
from node.pages import parse_place
from node.place import Place


async def read_fact_page(
    place: Place,
    limit: int,
    cursor: str | None,
    *,
    kind: str | None = None,
    about: bytes | None = None,
    newest_first: bool = False,
) -> tuple[list[FactRow], str | None]:
    """At most `limit` facts after `cursor`, and the cursor of the next page, None at the end."""
    await place.node.ledger.flush()
    rows = await place.node.ledger.read_facts(
        place.id,
        count_max=limit,
        after=None if cursor is None else parse_place(cursor),
        kind=kind,
        task=about,
        newest_first=newest_first,
    )
    next_cursor = make_place(rows[-1].position, rows[-1].item) if len(rows) == limit else None
    return rows, next_cursor
