"""The program of a seller in the benchmark scenario `market`.

`python -m devnet.bench.jobs.digit_seller HOME FILE` offers the capabilities that the file lists,
and follows its changes. So one process, which loads scikit-learn once, serves all runs.
"""

import sys
import time
from contextlib import ExitStack
from pathlib import Path

import msgspec

import econode
from devnet.bench.jobs.digit_readers import DigitReader, list_questions

_POLL_S = 0.1


class DigitOffer(msgspec.Struct, frozen=True):
    """A seller's offer to read digits, under the capability's `name`."""

    name: str
    price: int
    reader: DigitReader
    docstring: str


def _open_offer(offer: DigitOffer, home: str) -> ExitStack:
    def digit(question: bytes) -> bytes:
        return offer.reader.answer(question)

    digit.__doc__ = offer.docstring
    (sample,) = list_questions(offer.reader.seed, range(1))
    decorate = econode.capability(name=offer.name, price=offer.price, sample=sample.data)
    stack = ExitStack()
    stack.enter_context(decorate(digit).offered(home))
    return stack


def _serve(home: str, listing: Path) -> None:
    offered: dict[DigitOffer, ExitStack] = {}
    while True:
        wanted = msgspec.json.decode(listing.read_bytes(), type=set[DigitOffer])
        for offer in offered.keys() - wanted:
            offered.pop(offer).close()
        for offer in wanted - offered.keys():
            offered[offer] = _open_offer(offer, home)
        time.sleep(_POLL_S)


if __name__ == "__main__":
    _serve(sys.argv[1], Path(sys.argv[2]))
