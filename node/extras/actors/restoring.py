"""Makes the actors (replicated stateful programs) in a restored backup safe to run.

A replica in a backup is out of date, so it is deleted if its group has other hosts.
"""

from contextlib import closing

from node.extras.actors.store import ActorStore
from node.home.folder import Home


def drop_shared(home: Home, own_key: bytes) -> None:
    """Delete this node's replica of each group of actors that also has another host. Raises
    sqlite3.Error or EconodeError.
    """
    with closing(ActorStore(home.actors_path)) as store:
        for group, standing in store.list_standings().items():
            heads = [standing.head, *([standing.accepted.head] if standing.accepted else [])]
            if any(head.hosts != (own_key,) for head in heads):
                store.delete(group)
