"""Spares the server the unmasking of WebSocket frames whose mask is zero.

A client on loopback sends such frames, since no proxy lies on its way. wsproto would apply the mask
all the same, in Python, which is slower than all the rest of a large upload's path.
"""

from wsproto import frame_protocol

_XorMasker = frame_protocol.XorMaskerSimple


def _make_masker(key: bytes | bytearray) -> _XorMasker | frame_protocol.XorMaskerNull:
    return _XorMasker(key) if any(key) else frame_protocol.XorMaskerNull()


def skip_masks_of_zeros() -> None:
    vars(frame_protocol)["XorMaskerSimple"] = _make_masker
