"""The simulated network: frames arrive late, twice, damaged or never."""

from collections import Counter
from collections.abc import Callable
from random import Random

from devnet.sim.plan import LinkConditions

PPM = 1_000_000

Deliver = Callable[[int, int, bytes], None]
"""A function that delivers a frame: (source id, target id, frame)."""


class SimulatedNetwork:
    """Carries frames between processes, which are named by id. `link` sets the delays and fault
    rates. Frames between two processes keep their order, unless a fault reorders them.
    """

    def __init__(self, random: Random, link: LinkConditions, push: Callable[..., None]) -> None:
        self.link = link
        self.extra = Counter[str]()
        """Temporary additions (bursts) to the usual faults: "loss" and "corrupt" in millionths of
        the frames, and "delay" in ms.
        """
        self.counts = Counter[str]()
        self.cuts: Counter[tuple[int, int]] = Counter()
        """For each (source, target), the number of faults that currently cut that direction."""
        self._random = random.random
        self._push = push
        self._last_ms: dict[tuple[int, int], int] = {}
        self._update()

    def set_link(self, link: LinkConditions) -> None:
        self.link = link
        self._update()

    def add_burst(self, kind: str, value: int) -> None:
        """Add `value` to the "loss", "corrupt" or "delay" of all frames; a negative one
        undoes it.
        """
        self.extra[kind] += value
        self._update()

    def cut(self, source: int, target: int, count: int) -> None:
        """Cut the link from source to target (`count` 1), or restore it (-1)."""
        self.cuts[source, target] += count
        if not self.cuts[source, target]:
            del self.cuts[source, target]

    def heal(self) -> None:
        self.cuts.clear()
        self.extra.clear()
        self._update()

    def send(self, now_ms: int, source: int, target: int, frame: bytes, late_ms: int = 0) -> None:
        """Send a frame; `late_ms` is the delay that its sender adds."""
        pair = (source, target)
        if self.cuts and pair in self.cuts:
            self.counts["cut"] += 1
            return
        link = self.link
        random = self._random
        at_ms = now_ms + self._delay_ms + late_ms
        if link.jitter_ms:
            at_ms += int(random() * link.jitter_ms)
        if self._is_rough:
            if random() < self._loss:
                self.counts["loss"] += 1
                return
            if random() < self._duplicate:
                self.counts["duplicate"] += 1
                self._push(at_ms + int(random() * 100), source, target, frame)
            if random() < self._corrupt:
                self.counts["corrupt"] += 1
                frame = self._damage(frame)
            if random() < self._reorder:
                self.counts["reorder"] += 1
                self._push(at_ms + int(random() * 50), source, target, frame)
                return
        last_ms = self._last_ms.get(pair, 0)
        if at_ms < last_ms and not late_ms:
            at_ms = last_ms
        self._last_ms[pair] = at_ms
        self._push(at_ms, source, target, frame)

    def _damage(self, frame: bytes) -> bytes:
        """Return the frame with one bit flipped, or with its end cut off."""
        index = int(self._random() * len(frame))
        if self._random() < 0.1:
            return frame[:index]
        bit = 1 << int(self._random() * 8)
        return frame[:index] + bytes([frame[index] ^ bit]) + frame[index + 1 :]

    def _update(self) -> None:
        link = self.link
        extra = self.extra
        self._delay_ms = link.delay_ms + extra["delay"]
        self._loss = (link.loss_ppm + extra["loss"]) / PPM
        self._corrupt = (link.corrupt_ppm + extra["corrupt"]) / PPM
        self._duplicate = link.duplicate_ppm / PPM
        self._reorder = link.reorder_ppm / PPM
        self._is_rough = any((self._loss, self._corrupt, self._duplicate, self._reorder))
