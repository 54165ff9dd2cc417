"""Meters direct calls that are paid by run time. Such a call runs a batch of function calls, a
"direct pack", at a seller (`econode.formats.direct_packs`).

Its units are bytes of input and milliseconds of run time.
"""

import hashlib
from collections.abc import Callable

from econode.formats.direct_packs import read_head
from econode.formats.pack_format import InvalidPack
from identity.errors import InvalidSchema
from protocols.calls.metering import ByteMeter

_DRIFT_PARTS = 100
"""The two sides' clocks may differ by 1/_DRIFT_PARTS."""


def compute_functions_id(native: bytes) -> bytes:
    """The id under which a seller quotes direct packs, from the id of its capability `native`."""
    return hashlib.sha256(b"econode/functions/1\0" + native).digest()


class TimeMeter(ByteMeter):
    """Bounds the billed time by the limit that the pack states, and by the time that has passed on
    this side's clock. The buyer's clock starts earlier and stops later than the seller's, so an
    honest bill fits both. Raises InvalidSchema.
    """

    is_timed = True

    def __init__(self, data: bytes, read_ms: Callable[[], int]) -> None:
        super().__init__(data)
        try:
            self.outputs_max = read_head(data).allowance_ms
        except InvalidPack as error:
            raise InvalidSchema(str(error)) from None
        self._read_clock_ms = read_ms
        self._began_ms = read_ms()

    def backdate(self, age_ms: int) -> None:
        """Count the call as at least this old, for example after a restart."""
        self._began_ms = min(self._began_ms, self._read_clock_ms() - age_ms)

    @property
    def is_answer(self) -> bool:
        return self.size > 0

    def limit(self, inputs: int, outputs: int) -> tuple[int, int]:
        elapsed_ms = self._read_clock_ms() - self._began_ms + 1
        elapsed_ms += elapsed_ms // _DRIFT_PARTS
        return min(inputs, self.inputs_max), min(outputs, self.outputs_max, elapsed_ms)
