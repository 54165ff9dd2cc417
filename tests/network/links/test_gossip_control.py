"""What of a stranger's control message reaches the GossipSub router."""

from libp2p.pubsub.pb.rpc_pb2 import ControlMessage, Message, PeerInfo

from node.network.links.gossip_control import (
    ANSWER_BYTES_MAX,
    BACK_OFF_SECONDS_MAX,
    ID_BYTES_MAX,
    IDS_MAX,
    clean,
)


def name(number: int) -> bytes:
    return number.to_bytes(46)


def test_what_honest_peers_send_passes_as_it_is():
    control = ControlMessage()
    control.graft.add(topicID="news")
    control.prune.add(topicID="other", backoff=60)
    control.ihave.add(topicID="news", messageIDs=[name(1), name(2)])
    control.iwant.add(messageIDs=[name(3)])
    assert clean(control, {"news", "other"}, (), {name(3): Message()}) == control


def test_only_known_topics_and_no_recommended_peers():
    control = ControlMessage()
    for number in range(100):
        control.graft.add(topicID=f"unknown {number}")
        control.prune.add(topicID=f"unknown {number}")
        control.ihave.add(topicID=f"unknown {number}", messageIDs=[name(number)])
        control.prune.add(topicID="news", backoff=1 << 60, peers=[PeerInfo(peerID=b"x")])
    control.idontwant.add(messageIDs=[bytes(1000)])
    cleaned = ControlMessage()
    cleaned.prune.add(topicID="news", backoff=BACK_OFF_SECONDS_MAX)
    assert clean(control, {"news"}, (), {}) == cleaned


def test_offered_messages_are_asked_for_if_unknown_and_a_bounded_number_at_a_time():
    control = ControlMessage()
    control.ihave.add(topicID="news", messageIDs=[bytes(ID_BYTES_MAX + 1), name(0), name(1)])
    for start in range(0, 4 * IDS_MAX, 100):
        control.ihave.add(topicID="news", messageIDs=map(name, range(start, start + 100)))
    cleaned = clean(control, {"news"}, {name(0)}, {})
    ids = [each for entry in cleaned.ihave for each in entry.messageIDs]
    assert ids == [name(1), *map(name, range(1, IDS_MAX))]


def test_a_message_is_repeated_once_and_answers_are_small():
    stored = {name(number): Message(data=bytes(60_000)) for number in range(100)}
    control = ControlMessage()
    for _ in range(50):
        control.iwant.add(messageIDs=[name(7)] * 100)
    assert clean(control, (), (), stored).iwant[0].messageIDs == [name(7)]
    control.iwant.add(messageIDs=map(name, range(200)))
    wanted = clean(control, (), (), stored).iwant[0].messageIDs
    assert len(set(wanted)) == len(wanted) == ANSWER_BYTES_MAX // 60_000
