"""Cursor pagination for lists that are held in memory.

A cursor is the name of the last item of the previous page; a page has the next `limit` items.
"""

from collections.abc import Callable, Sequence

from node.problem import Problem

_DIGITS_MAX = 18  # any such number fits in a signed 64-bit integer


def cut_page[T](
    items: Sequence[T], name: Callable[[T], str], limit: int, cursor: str | None
) -> tuple[tuple[T, ...], str | None]:
    """The page after the item called `cursor`, and the cursor of the next page, None at the end.
    Raises Problem when there is no item of that name any more."""
    start = 0
    if cursor is not None:
        cursor_index = next((i for i, item in enumerate(items) if name(item) == cursor), None)
        if cursor_index is None:
            raise Problem(
                "cursor-gone",
                "the cursor points to an item that is not, or no longer, in this list",
                where="cursor",
                remedy="begin again without a cursor",
                status=409,
            )
        start = cursor_index + 1
    page = tuple(items[start : start + limit])
    if page and start + limit < len(items):
        return page, name(page[-1])
    return page, None


def parse_place(cursor: str) -> tuple[int, int]:
    """Parse the cursor of a page of ledger facts into log position and item. Raises Problem."""
    position, _, item = cursor.partition(".")
    for part in (position, item):
        if not (part.isascii() and part.isdigit() and len(part) <= _DIGITS_MAX):
            raise Problem(
                "invalid-request",
                "cursor must be the `next` value of the previous page",
                where="cursor",
            )
    return int(position), int(item)


def is_hex(text: str) -> bool:
    """Whether `text` consists of at most 64 lower-case hex digits."""
    return len(text) <= 64 and set(text).issubset("0123456789abcdef")
