"""`econode debug dump`: writes diagnostics to one file, with secrets removed.

Secrets are read only to find them in texts: the key, the token, the pass phrase and those in the
configuration's commands and URLs are removed from every text before it is written.
"""

import base64
import io
import json
import os
import platform
import re
import sqlite3
import sys
import tarfile
import time
import tomllib
from collections.abc import Mapping
from contextlib import closing
from importlib import metadata
from pathlib import Path
from typing import Any
from urllib.parse import quote

import msgspec

from econode.machine.syncing import open_atomic
from identity.errors import EconodeError
from node.client import client
from node.home.config_file import load_settings
from node.home.folder import Home
from node.home.given import read_given
from node.ledger import migrations
from node.ledger.migrations import connect_readonly, read_version
from node.machine.files import PRIVATE_MODE
from node.maintenance.doctor import examine, is_locked
from node.maintenance.doctor_network import CHECKS
from node.problem import Problem
from node.text.files import decode_text
from node.text.redact import REMOVED, hide_secrets, list_secrets
from node.version import get_version

LOG_BYTES_MAX = 1 << 20
"""The bytes of the newest log lines that a bundle holds."""
SECRET_CHARS_MIN = 4
"""Shorter texts are not removed: they are no secrets, and occur everywhere."""
VALUE_CHARS_MIN = 8
"""The least length of an environment variable's value that counts as a secret. Shorter values, such
as `true` and `1000`, are not removed.
"""
_SECRET_VARIABLE = re.compile("pass|token|secret|key|credential|auth|cookie", re.IGNORECASE)
"""Matches the names of environment variables whose values are secrets."""


def write_bundle(home: Home, target: Path, environment: Mapping[str, str] | None = None) -> int:
    """Write the bundle to the new file `target`, and return its size. Raises Problem.

    A part that cannot be read is replaced by its error message.
    """
    home.check_initialised()
    if target.exists():
        raise Problem(
            "file-exists",
            "the file already exists, and a support bundle never overwrites one",
            where=str(target),
            remedy="give a new name",
        )
    environment = os.environ if environment is None else environment
    redactor = Redactor(find_secrets(home, environment))
    parts: dict[str, Any] = {
        "about.json": _describe_program,
        "config.json": lambda: _describe_config(home),
        "databases.json": lambda: _describe_databases(home),
        "doctor.json": lambda: msgspec.to_builtins(examine(home, CHECKS)),
        "genesis.json": lambda: msgspec.json.decode(_read_leniently(home.genesis_path)),
        "node.json": lambda: _query_node(home),
    }
    with (
        open_atomic(target, mode=PRIVATE_MODE) as file,
        tarfile.open(fileobj=file, mode="w:gz") as tar,
    ):
        for name, collect in parts.items():
            text = msgspec.json.format(
                msgspec.json.encode(redactor.clean(_collect_or_error(collect)))
            )
            _add_file(tar, name, text)
        _add_file(tar, "node.log", redactor.clean(_read_log(home)).encode())
    return target.stat().st_size


def _collect_or_error(collect: Any) -> Any:
    try:
        return collect()
    except (EconodeError, OSError, sqlite3.Error, ValueError) as error:
        return {"error": str(error)}


def _add_file(tar: tarfile.TarFile, name: str, data: bytes) -> None:
    info = tarfile.TarInfo(f"econode-debug/{name}")
    info.size = len(data)
    info.mtime = int(time.time())
    info.mode = PRIVATE_MODE
    tar.addfile(info, io.BytesIO(data))


class Redactor:
    """Removes known secrets, and anything that looks like a secret, from text."""

    def __init__(self, secrets: set[str]) -> None:
        known = {secret for secret in secrets if len(secret) >= SECRET_CHARS_MIN}
        known |= {json.dumps(secret)[1:-1] for secret in known}  # as log lines write them
        known |= {quote(secret, safe="") for secret in known}
        self._secrets = sorted(known, key=len, reverse=True)

    def clean(self, value: Any) -> Any:
        """A copy of `value` with every secret replaced, in keys and values at any depth."""
        if isinstance(value, str):
            for secret in self._secrets:
                value = value.replace(secret, REMOVED)
            return hide_secrets(value)
        if isinstance(value, Mapping):
            return {self.clean(key): self.clean(item) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [self.clean(item) for item in value]
        return value


def find_secrets(home: Home, environment: Mapping[str, str]) -> set[str]:
    """Texts that must not leave this machine."""
    passphrase = _read_passphrase(environment)
    secrets = {passphrase or "", (passphrase or "").strip()}
    for path in (home.key_path, home.token_path):
        if path.exists():
            text = _read_leniently(path)
            secrets |= {text.strip(), *(line.strip() for line in text.splitlines())}
    # A PEM file's BEGIN and END lines are not secret.
    secrets = {secret for secret in secrets if not secret.startswith("-----")}
    try:
        # Never prompt for a pass phrase. The key file's own text is among the secrets already.
        seed = home.load_key(lambda: passphrase).seed
        secrets |= {seed.hex(), seed.hex().upper(), base64.b64encode(seed).decode()}
        secrets.add(base64.urlsafe_b64encode(seed).decode().rstrip("="))
    except EconodeError:
        pass  # no key that could be read, or no pass phrase for it
    for name, value in environment.items():
        if _SECRET_VARIABLE.search(name) and len(value) >= VALUE_CHARS_MIN:
            secrets.add(value)
        if "://" in value:
            secrets |= list_secrets(value)
    return secrets | _find_config_secrets(home.config_path)


def _read_passphrase(environment: Mapping[str, str]) -> str | None:
    try:
        return read_given("PASSPHRASE", environment)
    except Problem:
        return None  # `econode start` reports an unreadable pass phrase file


def _read_leniently(path: Path) -> str:
    """Read a text file in any encoding; of a damaged one, the readable parts."""
    data = path.read_bytes()
    try:
        return decode_text(data, str(path), 2 * len(data))
    except Problem:
        return data.decode("utf-8", "replace")


def _find_config_secrets(path: Path) -> set[str]:
    """The possible secrets in the commands and URLs of the config's capabilities.

    An invalid config is searched, too, because error messages quote it.
    """
    try:
        text = _read_leniently(path)
    except OSError:
        return set()
    try:
        tables = tomllib.loads(text).get("capability", [])
        targets = [item.get(name) for item in tables for name in _TARGET_KEYS]
    except tomllib.TOMLDecodeError, AttributeError, TypeError:
        # Treat every quoted string as an argument of one command.
        _, _, capabilities = text.partition("[[capability]]")
        targets = [["", *_QUOTED.findall(capabilities)]]
    return {secret for target in targets for secret in _find_target_secrets(target)}


_TARGET_KEYS = ("target", "judge")
_QUOTED = re.compile(r"""["']([^"'\n]{8,})["']""")


def _find_target_secrets(target: Any) -> set[str]:
    """The possible secrets of a target: a command's arguments and values, or parts of a URL."""
    if isinstance(target, str):
        return list_secrets(target) if "://" in target else set()
    arguments = {argument for argument in (target or [])[1:] if isinstance(argument, str)}
    values = {argument.partition("=")[2] for argument in arguments}
    url_parts = {part for argument in arguments for part in _find_target_secrets(argument)}
    return arguments | values | url_parts


def _describe_config(home: Home) -> list[dict[str, Any]]:
    settings = []
    for item in load_settings(home.config_path):
        value = item.value
        if item.name.startswith("capability["):
            value = value | {
                name: _redact_target(value[name]) for name in _TARGET_KEYS if name in value
            }
        settings.append({"name": item.name, "value": value, "origin": item.origin})
    return settings


def _redact_target(target: Any) -> Any:
    if target is None:
        return None
    if not isinstance(target, str):
        if target:
            return [target[0], *([REMOVED] * (len(target) - 1))]
        return target
    if "://" not in target:
        return target
    return hide_secrets(target)


def _describe_program() -> dict[str, Any]:
    packages = {item.name: item.version for item in metadata.distributions()}
    return {
        "econode": get_version(),
        "python": sys.version,
        "platform": platform.platform(),
        "sqlite": sqlite3.sqlite_version,
        "cpus": os.cpu_count(),
        "written_ms": time.time_ns() // 1_000_000,
        "packages": dict(sorted(packages.items())),
    }


def _describe_databases(home: Home) -> dict[str, Any]:
    """The databases' versions, sizes and row counts, without any content."""
    described: dict[str, Any] = {}
    for path, schema in (
        (home.votes_path, migrations.VOTES),
        (home.ledger_path, migrations.LEDGER),
    ):
        if not path.exists():
            continue
        with closing(connect_readonly(path)) as connection:
            tables = connection.execute(
                "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name"
            ).fetchall()
            counts = {
                name: connection.execute(f"SELECT count(*) FROM {name}").fetchone()[0]
                for (name,) in tables
            }
        described[path.name] = {
            "schema": read_version(path, schema),
            "bytes": path.stat().st_size,
            "rows": counts,
        }
    blobs = [path.stat().st_size for path in home.blobs_path.glob("[0-9a-f][0-9a-f]/*")]
    described["blobs"] = {"count": len(blobs), "bytes": sum(blobs)}
    return described


def _query_node(home: Home) -> dict[str, Any]:
    if not is_locked(home):
        return {"running": False, "peer_id": home.load_peer_id()}
    with closing(client.connect(home)) as node:
        answers = {"status": node.status(), "peers": node.peers(), "members": node.members()}
    return {"running": True, **{name: msgspec.to_builtins(item) for name, item in answers.items()}}


def _read_log(home: Home) -> str:
    """The log's newest complete lines, up to LOG_BYTES_MAX."""
    data = b""
    for path in (home.log_path, home.log_path.with_name(f"{home.log_path.name}.1")):
        if path.exists() and len(data) < LOG_BYTES_MAX:
            bytes_left = LOG_BYTES_MAX - len(data)
            data = path.read_bytes()[-bytes_left:] + data
    if len(data) >= LOG_BYTES_MAX:
        data = data.partition(b"\n")[2]
    return data.decode("utf-8", "replace")
