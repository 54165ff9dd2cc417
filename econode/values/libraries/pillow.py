"""Encodes Pillow's images as raw pixels, so that no image decoder sees untrusted bytes.

An image may be part of a function's result from an untrusted machine.
"""

from importlib import import_module
from typing import Any

from econode.values.libraries.kind import LibraryKind, expect_integer, qualify_names, require
from econode.values.tree import Numbers, expect

_BITS_PER_PIXEL = {
    "1": 1,
    **dict.fromkeys(("L", "P"), 8),
    **dict.fromkeys(("LA", "I;16"), 16),
    **dict.fromkeys(("RGB", "HSV", "YCbCr"), 24),
    **dict.fromkeys(("RGBA", "CMYK", "I", "F"), 32),
}


def _split_image(image: Any) -> tuple[Any, ...]:
    pixels = Numbers("<f4" if image.mode == "F" else "|u1", image.tobytes())
    palette = None
    if image.mode == "P" and image.palette:
        palette = image.palette.mode, bytes(image.getpalette(image.palette.mode))
    return image.mode, *image.size, pixels, palette, dict(image.info)


def _build_image(
    _: type, mode: str, width: int, height: int, pixels: Numbers, palette: Any, info: Any
) -> Any:
    size = expect_integer(width, 1), expect_integer(height, 1)
    needed = (width * _BITS_PER_PIXEL[mode] + 7) // 8 * height
    require(len(expect(pixels, Numbers).data) == needed, f"{needed} bytes of pixels")
    image = import_module("PIL.Image").frombytes(mode, size, pixels.data)
    if palette is not None:
        colour_mode, colours = expect(palette, tuple)
        require(mode == "P" and colour_mode in ("RGB", "RGBA"), "a palette of RGB or RGBA")
        image.putpalette(expect(colours, bytes), colour_mode)
    image.info = dict(expect(info, dict))
    return image


KINDS = {"image": LibraryKind(qualify_names({"PIL.Image": "Image"}), _split_image, _build_image)}
