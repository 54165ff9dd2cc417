"""The capability `word-count`, which a devnet's nodes offer for the README's first program."""

from node.home.config import CapabilityConfig

WORD_COUNT = CapabilityConfig(
    name="word-count",
    kind="python",
    target="devnet.word_count:count",
    specification="The number of words in the input, in decimal. ASCII whitespace separates them.",
)


def count(data: bytes) -> bytes:
    return b"%d" % len(data.split())
