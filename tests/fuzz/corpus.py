"""The kept inputs: for each target a file in `corpus/`, frames compressed by zlib.

python -m tests.fuzz.corpus     after `make fuzz`: choose them anew from all that is known

The smallest inputs are kept that together reach every line of the program, and every answer, that
all do. Answers count because types are checked by a library, whose lines nobody sees.
"""

import logging
import re
import sys
import zlib
from collections.abc import Iterable
from functools import partial
from pathlib import Path

import trio

from node.network.links.framing import cut_frames
from tests.fuzz.judge import take
from tests.fuzz.mutate import join_frames
from tests.fuzz.reached import trace_lines
from tests.fuzz.targets import TARGETS, Target

FOLDER = Path(__file__).resolve().parent / "corpus"
_NUMBER = re.compile("[0-9a-f]*[0-9][0-9a-f]*")
FOUND = FOLDER.parent.parent.parent / "out" / "fuzz"


def read_corpus(name: str) -> list[bytes]:
    path = FOLDER / f"{name}.zlib"
    return cut_frames(zlib.decompress(path.read_bytes()))[0] if path.exists() else []


def choose(target: Target, inputs: Iterable[bytes]) -> list[bytes]:
    kept, reached = [], set()
    for data in sorted(set(inputs), key=lambda each: (len(each), each)):
        answer, lines = trace_lines(partial(take, target, data))
        found = {*lines, _NUMBER.sub("", answer)}
        if not found <= reached:
            reached |= found
            kept.append(data)
    return kept


async def main(names: list[str]) -> None:
    await trio.lowlevel.checkpoint()  # the muxer asks trio for the time
    logging.disable()
    FOLDER.mkdir(exist_ok=True)
    for name in names or TARGETS:
        target = TARGETS[name]
        found = [path.read_bytes() for path in (FOUND / name).glob("*")]
        kept = choose(target, [*target.make_seeds(), *read_corpus(name), *found])
        (FOLDER / f"{name}.zlib").write_bytes(zlib.compress(join_frames(kept), 9))
        print(f"{name:15} {len(kept):>5} inputs, {sum(map(len, kept)):>9,} bytes")


if __name__ == "__main__":
    trio.run(main, sys.argv[1:])
