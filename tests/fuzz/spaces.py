"""Seeds for the decoder of the messages about spaces."""

from identity import schema
from protocols.memory import messages as m

SPACE, LOG = bytes(32), bytes(16)


def read_message(data):
    message = m.decode_space_message(data)
    if isinstance(message, m.SpaceWantEntries):
        m.unpack_heads(message.heads)
    return type(message).__name__


def make_messages():
    made = (
        m.SpaceHave(SPACE, SPACE, SPACE, 7),
        m.SpaceWantRoster(SPACE, SPACE),
        m.SpaceRoster(SPACE, b"roster"),
        m.SpaceWantEntries(SPACE, m.pack_heads([m.LogHead(LOG, 3, SPACE, False)])),
        m.SpaceWantEntries(SPACE, b"half a head"),
        m.SpaceEntries(SPACE, (b"entry",), True),
        m.SpaceWantBodies(SPACE, (SPACE,)),
        m.SpaceBodies(SPACE, (b"body", b"")),
        m.SpaceAskHeld(SPACE, LOG, 3),
        m.SpaceHeld(SPACE, LOG, 3),
    )
    return [schema.encode(each) for each in made]
