"""Gets the pass phrase of the node's encrypted key, from the environment or the terminal."""

import getpass
import sys

from node.home.given import read_given
from node.problem import Problem

PASSPHRASE_VARIABLE = "ECONODE_PASSPHRASE"
"""The variable with the pass phrase. ECONODE_PASSPHRASE_FILE may name a file instead."""


_STRAY_CHARACTERS = "\ufeff\r\n\0"
"""Stray characters that `$(cat FILE)` may include: a byte order mark, line ends, zero bytes."""


def ask_passphrase() -> str | None:
    """The pass phrase that decrypts the key; None if there is neither a variable nor a terminal."""
    passphrase = read_given("PASSPHRASE")
    if passphrase or not sys.stdin.isatty():
        return _check_utf8(passphrase) if passphrase else None
    return getpass.getpass("Pass phrase of node.key: ")


def choose_passphrase() -> str:
    """The pass phrase to encrypt a new key with, from the environment or typed twice.

    Raises Problem if there is none.
    """
    passphrase = _check_utf8(read_given("PASSPHRASE") or "").strip(_STRAY_CHARACTERS)
    if not passphrase and sys.stdin.isatty():
        passphrase = getpass.getpass("Pass phrase to encrypt node.key with: ")
        if passphrase != getpass.getpass("The same again: "):
            raise Problem("passphrase", "the two pass phrases differ", remedy="run it again")
    if not passphrase:
        raise Problem(
            "passphrase",
            "no pass phrase to encrypt the key with",
            remedy=f"set {PASSPHRASE_VARIABLE}, or run it in a terminal",
        )
    return passphrase


def list_spellings(given: str) -> list[str]:
    """The pass phrases to try: as given, and stripped of the stray characters in
    `_STRAY_CHARACTERS`."""
    return list(dict.fromkeys((given, given.strip(_STRAY_CHARACTERS))))


def _check_utf8(passphrase: str) -> str:
    """Return `passphrase`. Raises Problem if it is not valid UTF-8."""
    try:
        passphrase.encode()
    except UnicodeEncodeError:
        raise Problem(
            "passphrase",
            "the pass phrase is not UTF-8 text",
            where=f"environment variable {PASSPHRASE_VARIABLE}",
            remedy="save the file that it comes from as UTF-8",
        ) from None
    return passphrase
