"""Parses settings that are written for people, such as "512 MiB", "30d", "192.0.2.7:4710" or INFO.

They come from config.toml, environment variables and flags. Values that already have the type that
`node/home/config.py` declares are left unchanged.
"""

import os
import re
import tomllib
import typing
from typing import Any, Literal

from econode.text.quantities import Unclear, read_duration, read_size, read_whole, tidy
from node.home.addresses import parse_relay, read_address

_UNITS_MS = {"_hours": 3_600_000, "_s": 1_000}
_BOOLEANS = {"true": True, "yes": True, "on": True, "1": True}
_BOOLEANS |= {"false": False, "no": False, "off": False, "0": False}
_ADDRESSES = ("network.listen", "network.announce", "network.peers")
_TARGETS = ("capability.target", "capability.judge")


def read_raw(hint: Any, raw: str) -> Any:
    """Parse the text of an environment variable or flag, for a key of the type `hint`.

    Texts stay as they are, and lists may be separated by commas. Anything else is read as TOML, or
    else left as text for `read_value`.
    """
    if hint is str or typing.get_origin(hint) is Literal:
        return raw
    if typing.get_origin(hint) is tuple and not raw.lstrip().startswith("["):
        return [item.strip() for item in raw.split(",") if item.strip()]
    try:
        value = tomllib.loads(f"value = {raw}")["value"]
    except tomllib.TOMLDecodeError:
        return raw
    return raw if hint is int and isinstance(value, float) else value


def read_value(name: str, hint: Any, value: Any) -> Any:
    """Convert a value of the key `name` (SECTION.KEY), or one item of it, to the key's type `hint`.

    Raises Unclear.
    """
    if name in _ADDRESSES:
        return read_address(value) if isinstance(value, str) else value
    if not isinstance(value, str):
        return value
    if name == "network.relays":  # relays and STUN servers are only validated
        parse_relay(value)
    if name == "network.stun_servers":
        read_address(value)
    if name in _TARGETS and value.startswith("~/"):
        return os.path.expanduser(value)  # as a shell does for each word
    kinds = typing.get_args(hint) if typing.get_origin(hint) is not Literal else (hint,)
    for kind in kinds or (hint,):
        if typing.get_origin(kind) is Literal:
            return next(
                (choice for choice in typing.get_args(kind) if choice == tidy(value).lower()), value
            )
        if kind is bool:
            return _parse_bool(value)
        if kind in (int, float):
            return _parse_number(name, kind, value)
    return value


def _parse_bool(text: str) -> bool:
    if tidy(text).lower() not in _BOOLEANS:
        raise Unclear(f"{text!r} is neither true nor false")
    return _BOOLEANS[tidy(text).lower()]


def _parse_number(name: str, kind: type, text: str) -> int | float:
    if "_bytes" in name:
        return read_size(text)
    unit_ms = next((ms for suffix, ms in _UNITS_MS.items() if name.endswith(suffix)), 0)
    is_duration_key = unit_ms and not name.endswith("_per_s")
    has_unit = re.search("[a-z]", text)
    if is_duration_key and has_unit:
        value_ms = read_duration(text, 0, 1 << 62)
        if kind is int and value_ms % unit_ms:
            raise Unclear(f"{text!r} is more precise than this key can hold")
        return value_ms // unit_ms if kind is int else value_ms / unit_ms
    if kind is float and re.fullmatch(r"[0-9]+\.[0-9]+", text):
        return float(text)
    return read_whole(text)
