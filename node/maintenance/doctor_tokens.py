"""The check of `econode doctor` that names the API tokens which can run code."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from node.home.folder import Home
from node.ledger.migrations import connect_readonly
from node.machine.clock import read_clock_ms
from node.machine.database import explain_damage
from node.maintenance.doctor import DoctorFinding
from node.schemas.tokens import KEPT_NAME, RUNS_CODE

_VALID_TOKENS = """SELECT name, may FROM grants
WHERE revoked_ms IS NULL AND (expires_ms IS NULL OR expires_ms > ?) ORDER BY name"""


def check_tokens(home: Home) -> Iterator[DoctorFinding]:
    names = _list_code_tokens(home.grants_path)
    if not names:
        yield DoctorFinding("tokens", "ok", "no API token that you have handed out can run code")
        return
    yield DoctorFinding(
        "tokens",
        "warn",
        "these API tokens can run code on other machines, with all that those grant to this node:"
        f" {', '.join(names)}",
        "replace each that only calls models: `econode token revoke NAME`, then"
        " `econode token new NAME --may models --spend 500/day`",
    )


def _list_code_tokens(path: Path) -> list[str]:
    """Read the names from the file, since the node may be stopped. Raises Problem."""
    if not path.exists():
        return []
    try:
        with closing(connect_readonly(path)) as database:
            rows = database.execute(_VALID_TOKENS, (read_clock_ms(),)).fetchall()
    except sqlite3.Error as error:
        raise explain_damage(error, path, "tokens", "econode token new") from None
    return [name for name, may in rows if may in RUNS_CODE and name != KEPT_NAME]
