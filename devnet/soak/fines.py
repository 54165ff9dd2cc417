"""Finds fines in the soak test's log that no kill explains. They are bugs: all nodes are honest."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from node.client.client import NodeClient
from node.schemas.log import LogEntry

EXPLAINED_MS = 180_000
"""How long after a kill its node may be fined: the deadlines that it missed must pass first."""
_PAGE = 256


def read_entries(client: NodeClient) -> Iterator[LogEntry]:
    """The log up to its present end. Raises Problem."""
    position = 0
    last = client.status().position
    while position <= last and (page := client.facts(position, _PAGE)).entries:
        yield from page.entries
        position = page.next


def list_unexplained(
    entries: Iterable[LogEntry], kills_ms: Mapping[str, Sequence[int]]
) -> Iterator[str]:
    """Describe each fine that no kill explains. `kills_ms` has the kill times by PeerId."""
    for entry in entries:
        for fact, move in ((x, y) for x in entry.facts for y in x["moves"]):
            is_fine = move["target_bucket"] == "burned" and move["source_bucket"] != "escrow"
            is_fine &= fact["kind"] not in ("charged", "rejected")  # the fee for a late answer
            ages_ms = (entry.time_ms - each for each in kills_ms.get(move["source"], ()))
            if is_fine and not any(0 <= age_ms <= EXPLAINED_MS for age_ms in ages_ms):
                yield (
                    f"{move['source']} lost {move['amount']} credits by `{fact['kind']}` at"
                    f" position {entry.position}, and no kill explains that"
                )
