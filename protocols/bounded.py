"""Tables that forget their oldest entry when they are full."""


def put_newest[K, V](table: dict[K, V], key: K, value: V, size_max: int) -> None:
    """Store an entry as the newest. If the table is full, drop the oldest entry."""
    table.pop(key, None)
    if len(table) >= size_max:
        del table[next(iter(table))]
    table[key] = value
