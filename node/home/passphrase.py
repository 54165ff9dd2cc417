"""Where the pass phrase of a sealed key comes from: the environment, or a person at a terminal."""

import getpass
import sys

from node.home.given import read_given
from node.problem import Problem

PASSPHRASE_VARIABLE = "ECONODE_PASSPHRASE"
"""Or the file that ECONODE_PASSPHRASE_FILE names."""


_SAVED = "\ufeff\r\n\0"
"""What `$(cat FILE)` brings along from a file that an editor or another system saved."""


def ask_passphrase() -> str | None:
    """The pass phrase to open the key with; None without variable and terminal."""
    given = read_given("PASSPHRASE")
    if given or not sys.stdin.isatty():
        return _check_text(given) if given else None
    return getpass.getpass("Pass phrase of node.key: ")


def choose_passphrase() -> str:
    """The pass phrase to seal a new key with, typed twice. Raises Problem without one."""
    passphrase = _check_text(read_given("PASSPHRASE") or "").strip(_SAVED)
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
    """The pass phrase as it was given, and without what nobody typed."""
    return list(dict.fromkeys((given, given.strip(_SAVED))))


def _check_text(given: str) -> str:
    """Raises Problem for bytes that are no UTF-8."""
    try:
        given.encode()
    except UnicodeEncodeError:
        raise Problem(
            "passphrase",
            "the pass phrase is not UTF-8 text",
            where=f"environment variable {PASSPHRASE_VARIABLE}",
            remedy="save the file that it comes from as UTF-8",
        ) from None
    return given
