"""The soak test's toy capabilities whose results are accepted by the buyer, voted on or judged."""

import base64
import json


def turn(data: bytes) -> bytes:
    """Reverse a text; the buyer decides whether to accept the result."""
    return data[::-1]


def measure(data: bytes) -> bytes:
    """The input's length; sellers vote on the result."""
    return b"%d" % len(data)


def rhyme(data: bytes) -> bytes:
    """Two lines about the first word; a panel scores them."""
    words = data.decode(errors="replace").split()
    word = words[0] if words else "nothing"
    return f"Of {word} I sing,\nof {word}, the king.\n".encode()


def judge(data: bytes) -> bytes:
    """The score of another seller's rhyme, 0 to 100: it must name the word twice."""
    case = json.loads(data)
    words = base64.b64decode(case["input"]).decode(errors="replace").split()
    poem = base64.b64decode(case["output"]).decode(errors="replace")
    if poem.count(words[0] if words else "nothing") >= 2:
        return b"100"
    return b"10"
