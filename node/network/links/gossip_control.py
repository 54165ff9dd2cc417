"""Filters a peer's GossipSub control messages before the router acts on them.

py-libp2p's router does whatever it is told, for any stranger: it keeps an entry for each topic that
a PRUNE names, dials the peers that one recommends, and answers an IWANT with a message as often as
its id is repeated. `clean` keeps only entries for this node's own topics, each topic once, and a
bounded number of message ids. The router sees nothing else.
"""

from collections.abc import Collection, Mapping
from typing import Any

from libp2p.pubsub.pb import rpc_pb2

IDS_MAX = 256
ID_BYTES_MAX = 128
ANSWER_BYTES_MAX = 256 * 1024
BACK_OFF_SECONDS_MAX = 120


def clean(
    control: Any, topics: Collection[str], seen: Collection[bytes], stored: Mapping[bytes, Any]
) -> Any:
    """A copy of `control` with only the entries that this node will act on.

    Args:
        topics: those that this node takes part in.
        seen: ids of messages that it knows, and needs no more.
        stored: messages that it can repeat, by id.
    """
    cleaned = rpc_pb2.ControlMessage()
    for topic in {entry.topicID for entry in control.graft}.intersection(topics):
        cleaned.graft.add(topicID=topic)
    back_offs = {entry.topicID: entry.backoff for entry in control.prune}
    for topic in back_offs.keys() & topics:
        cleaned.prune.add(topicID=topic, backoff=min(back_offs[topic], BACK_OFF_SECONDS_MAX))
    ids_left = IDS_MAX
    for entry in control.ihave:
        if entry.topicID in topics:
            offered = [i for i in entry.messageIDs if i not in seen and len(i) <= ID_BYTES_MAX]
            accepted = offered[:ids_left]
            if accepted:
                cleaned.ihave.add(topicID=entry.topicID, messageIDs=accepted)
                ids_left -= len(accepted)
    wanted = _select_stored_ids(control.iwant, stored)
    if wanted:
        cleaned.iwant.add(messageIDs=wanted)
    return cleaned


def _select_stored_ids(entries: Any, stored: Mapping[bytes, Any]) -> list[bytes]:
    """Ids of stored messages, each once, as many as fit into one answer."""
    picked: list[bytes] = []
    bytes_left = ANSWER_BYTES_MAX
    for message_id in dict.fromkeys(
        message_id for entry in entries for message_id in entry.messageIDs
    ):
        if message_id in stored:
            bytes_left -= stored[message_id].ByteSize()
            if bytes_left < 0 or len(picked) == IDS_MAX:
                break
            picked.append(message_id)
    return picked
