"""Parsers for arguments and options: they turn texts into numbers, durations, ids and accounts.

`App` attaches a parser to every integer and text parameter of its commands, so that none of them
reads `1.000` as 1, or receives invalid UTF-8.
"""

import inspect
import os
import re
from collections.abc import Callable
from functools import partial, wraps
from types import UnionType
from typing import TYPE_CHECKING, Any, get_args

import typer
from typer.models import OptionInfo

from econode.text.quantities import WHOLE_MAX, Unclear, read_duration, read_whole, tidy
from node.commands.empty import CheckedVerb
from node.commands.naming import find_peer
from node.text.shell import find_name

if TYPE_CHECKING:
    from node.client.client import NodeClient

_PEER_START = "12D3KooW"
_PEER_CHARS = 52
_NAMED_PEER_ID = re.compile(r"(12D3KooW\w{44}) \(\S+\)")
_LISTED_ACCOUNT = re.compile(r"~[^,\s]+ …\w+|…?\w+ \([^,\s]+\)|[^,\s]+")
"""One account in a list: `~bob …3kD9fQ`, `12D3KooWAbc (~bob)`, or a single word."""


Reader = Callable[..., Any]


def _as_typer_parser(read: Reader) -> Reader:
    """Wrap the parser `read` so that Typer shows its `Unclear` error after the parameter's name."""

    @wraps(read)
    def read_argument(value: Any, **bounds: int) -> Any:
        try:
            return read(value, **bounds)
        except Unclear as error:
            from pydantic_core import PydanticCustomError

            raise PydanticCustomError("unclear", "{cause}", {"cause": str(error)}) from None

    return read_argument


class App(typer.Typer):
    """A Typer group that gives its commands' parameters this module's parsers."""

    def command(self, *args: Any, **options: Any) -> Callable[[Any], Any]:
        options.setdefault("cls", CheckedVerb)
        return _with_parsers(super().command(*args, **options))

    def callback(self, *args: Any, **options: Any) -> Callable[[Any], Any]:
        return _with_parsers(super().callback(*args, **options))


def _with_parsers(register: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap the decorator `register` so that it first attaches parsers to a command's parameters."""

    def decorate(verb: Any) -> Any:
        # Unwrap the function: a wrapper evaluates its own copy of the annotations, which Typer
        # never reads.
        for annotation in inspect.unwrap(verb).__annotations__.values():
            _set_parser(annotation)
        return register(verb)

    return decorate


def _set_parser(annotation: Any) -> None:
    """Give a parameter the default parser for its type, unless it has its own."""
    kinds = _list_types(getattr(annotation, "__origin__", None))
    for info in getattr(annotation, "__metadata__", ()):
        if isinstance(info, OptionInfo) and info.metavar is None and {int, float} & set(kinds):
            info.metavar = "N"
        if getattr(info, "parser", True) is not None:
            continue
        if int in kinds:
            least = -WHOLE_MAX if info.min is None else info.min
            most = WHOLE_MAX if info.max is None else info.max
            info.parser = partial(_read_whole, least=least, most=most)
            if most < WHOLE_MAX and info.help:
                info.help = f"{info.help.removesuffix('.')} ({least} to {most})."
            info.min = info.max = None  # or the help would also show `1<=x<=15`
        elif str in kinds:
            info.parser = read_text


def _list_types(kind: Any) -> tuple[Any, ...]:
    """Unwrap unions and lists: this yields `int` for int, int | None and list[int] | None."""
    if isinstance(kind, UnionType) or getattr(kind, "__origin__", None) is list:
        return tuple(leaf for part in get_args(kind) for leaf in _list_types(part))
    return (kind,)


@_as_typer_parser
def _read_whole(value: str | int, least: int, most: int) -> int:
    """Parse a whole number within bounds. A default is an int already, and passes unchanged."""
    if isinstance(value, int):
        return value
    return read_whole(value, least, most)


@_as_typer_parser
def read_text(value: str) -> str:
    """Return the text unchanged. Raises Unclear if it was not valid UTF-8.

    Such bytes reach Python as lone surrogates, which no response, file or request can hold.
    """
    if not value.isascii() and any("\ud800" <= c <= "\udfff" for c in value):
        shown = os.fsencode(value).decode(errors="backslashreplace")
        raise Unclear(f"'{shown}' is not UTF-8 text")
    return value


@_as_typer_parser
def read_id(value: str) -> str:
    """Clean up a pasted id or name: strip blanks and a trailing "…", and make hex lower case."""
    text = _check_not_blank(tidy(read_text(value)).removesuffix("…").removesuffix("..."), value)
    if set(text.lower()) <= set("0123456789abcdef"):
        return text.lower()
    return text


@_as_typer_parser
def read_peer_part(value: str) -> str:
    """Parse an account, and leave a claimed name or a part of a PeerId for `resolve_peer`."""
    return find_peer(_extract_peer(value))


def _extract_peer(value: str) -> str:
    """The peer's part of PEER@ADDRESS, ADDRESS/p2p/PEER or `PEERID (NAME)`.

    An ellipsis is dropped at the end. At the start it stays: it marks a text as no name.
    """
    before_address, _, _ = tidy(read_text(value)).partition("@")
    _, _, peer = before_address.rpartition("/p2p/")
    if named := _NAMED_PEER_ID.fullmatch(peer):
        return named[1]
    bare = _check_not_blank(peer.strip("…."), value)
    return bare if bare.startswith(_PEER_START) else peer.rstrip("….")


def _check_not_blank(text: str, typed: str) -> str:
    """Refuse an id that was only blanks and dots, since it would count as not given."""
    if typed and not text:
        raise Unclear(f"expected an id or a name, got {typed!r}, which holds none: give one")
    return text


@_as_typer_parser
def read_peer(value: str) -> str:
    """Parse an account in any form that commands print, and return its PeerId.

    The user must confirm a claimed name or a part of a PeerId, on a terminal.
    """
    text: str = read_peer_part(value)
    if not text or (len(text) >= _PEER_CHARS and " " not in text):
        return text
    from node.commands.accounts import resolve_confirmed

    return resolve_confirmed(text)


def parse_peer(text: str, parameter: str) -> str:
    """Like `read_peer`, for use in a command's body. Raises a usage error about `parameter`."""
    try:
        return str(read_peer(text))
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=parameter) from None


@_as_typer_parser
def read_peer_or_name(value: str) -> str:
    """Parse a whole PeerId, or a name for the node to resolve."""
    return _check_full_peer_id(_extract_peer(value))


@_as_typer_parser
def read_peers(value: str) -> str:
    """Apply `read_peer` to each account in a list that is separated by commas or blanks."""
    return _LISTED_ACCOUNT.sub(lambda matched: read_peer(matched[0]), read_text(value))


@_as_typer_parser
def read_owned(value: str) -> str:
    """Parse OWNER/NAME, and apply `read_peer` to the owner."""
    owner, slash, name = read_text(value).partition("/")
    return f"{read_peer(owner)}/{name}" if slash else owner


def _check_full_peer_id(text: str) -> str:
    """Refuse a partial PeerId: an attacker could make a key with that prefix, and get paid."""
    if text.startswith(_PEER_START) and len(text) < _PEER_CHARS:
        raise Unclear(
            f"{text!r} is only part of a PeerId, which has {_PEER_CHARS} characters: `econode"
            f" stake show {text}` shows the full one"
        )
    return text


def resolve_peer(client: NodeClient, text: str) -> str:
    """Expand a claimed name or a part of a PeerId without asking, for a command that risks nothing.

    Raises Problem if several accounts match.
    """
    from node.commands.accounts import read_claims
    from node.home.known_names import find_account
    from node.home.names import is_peer_id

    if is_peer_id(text):
        return text
    claims = read_claims(account.peer_id for account in client.stake().accounts)
    return find_account(text, claims) or text


def parse_duration(text: str, **bounds: int) -> int:
    """Parse a duration to milliseconds, as `read_duration` does. Raises a usage error."""
    try:
        return read_duration(text, **bounds)
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint=find_name(text)) from None


@_as_typer_parser
def parse_percent(text: str) -> int:
    """Parse "70%" or "2/3" to millionths.

    Fractions round down, so exactly 2/3 meets that threshold.
    """
    plain = "".join(text.split()).replace(",", ".")
    if matched := re.fullmatch(r"([0-9]{1,3})(?:\.([0-9]{1,4}))?%", plain):
        ppm = int(matched[1] + (matched[2] or "").ljust(4, "0"))
    elif matched := re.fullmatch(r"([0-9]{1,6})/([1-9][0-9]{0,5})", plain):
        ppm = 1_000_000 * int(matched[1]) // int(matched[2])
    if not matched or ppm > 1_000_000:
        raise typer.BadParameter(f"expected a share up to 100%, such as 70% or 2/3, got {text!r}")
    return ppm


def read_subject(value: str) -> str:
    """Parse an argument that may be an id, a name or a PeerId."""
    return str(read_peer_or_name(read_id(value)))


def read_cell_name(text: str) -> tuple[str | None, str]:
    """Split [OWNER/]NAME into the owner's PeerId, or None, and the cell's name.

    Raises a usage error if either is invalid.
    """
    first, slash, rest = text.partition("/")
    is_foreign = slash and first.startswith(("12D3Koo", "@", "~", "…"))
    owner = parse_peer(first.removeprefix("@"), "NAME") if is_foreign else None
    name = rest if is_foreign else text
    if not re.fullmatch("[A-Za-z0-9][A-Za-z0-9._/-]{0,63}", name):
        raise typer.BadParameter(
            "expected a cell name (1 to 64 of A-Z a-z 0-9 . _ - /, starting with a letter or"
            f" digit), got {name!r}",
            param_hint="NAME",
        )
    return owner, name
