"""Finds the values of secret environment variables in data that is about to leave this machine.

An Executor pickles the user's functions and sends them to other machines, and a pickle may hold a
password or an API key by accident. A variable counts as secret if its name suggests so, its value
looks random, or it holds a URL with a password.
"""

import hashlib
import os
import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from econode.plain_text import to_utf8
from econode.project.secret_files import holds_key, list_weak_matches

_SECRET_NAME = re.compile(
    r"(KEY|TOKEN|SECRET|PASS|PASSWD|PASSWORD|PASSPHRASE|_PWD|CREDENTIAL|AUTH|DSN|COOKIE)S?(_|$)"
)
_URL_PASSWORD = re.compile(r"://[^/:@\s]*:([^/@\s]+)@")
_RANDOM = re.compile(r"(?=.*[A-Za-z])(?=.*[0-9])[A-Za-z0-9+]{20,}")
"""A long run of letters and digits, as in most keys."""
_CHARS_MIN = 8
"""Shorter values are not treated as secrets, since they may occur in a pickle by chance."""


class Secrets:
    """The secret values among the environment `variables`. Those in `allowed_names` are left out,
    because the user has allowed sending them with `Executor(env=...)`."""

    def __init__(self, variables: Mapping[str, str], allowed_names: Collection[str] = ()) -> None:
        allowed = {variables[name] for name in allowed_names if name in variables}
        self._name_by_secret: dict[bytes, str] = {}
        for name, value in variables.items():
            for secret in _list_secrets(name, value):
                if not any(secret in allowed_value for allowed_value in allowed):
                    self._name_by_secret.setdefault(os.fsencode(secret), name)

    def compute_digest(self) -> bytes:
        """A digest of the secrets, to notice changes. It is too short to reveal them."""
        return hashlib.sha256(b"\0".join(sorted(self._name_by_secret))).digest()[:3]

    def find(self, data: bytes) -> str:
        """The name of a variable whose secret occurs in the data; empty if there is none."""
        return next((name for secret, name in self._name_by_secret.items() if secret in data), "")


def _list_secrets(name: str, value: str) -> list[str]:
    if url := _URL_PASSWORD.search(value):
        in_url = url[0]
        password = url[1]
        return [in_url, password] if len(password) >= _CHARS_MIN else [in_url]
    is_secret = _SECRET_NAME.search(name.upper()) or _RANDOM.search(value)
    if is_secret and not _is_path(value) and len(value) >= _CHARS_MIN:
        return [value]
    return []


def _is_path(value: str) -> bool:
    folder = os.path.dirname(value)
    # The root folder proves nothing: a key in base64 may begin with a slash.
    return value.startswith(("/", "~")) and os.path.exists(folder if folder.strip("/") else value)


def is_secret_variable(name: str, value: str, secrets: Secrets) -> bool:
    """Whether a variable may travel only if the user names it. Even a short password counts."""
    if value and _SECRET_NAME.search(name.upper()) and not _is_path(value):
        return True
    return bool(_list_secrets(name, value)) or contains_credentials(os.fsencode(value), secrets)


class SecretFinding(NamedTuple):
    """What a file's content seems to hold."""

    has_key: bool = False
    """A key in a known format, or one of the environment's secrets."""
    weak_digest: bytes = b""
    """Identifies all weak matches; empty if there is none, or if there is a key."""
    is_image: bool = False
    """Whether it is a container image, whose layers may hold any secret. Projects look for that."""


def search_secrets(content: bytes, secrets: Secrets, *, with_weak: bool = True) -> SecretFinding:
    converted = to_utf8(content)  # a binary file may only seem to be UTF-16
    readings = (content,) if converted == content else (content, converted)
    if any(secrets.find(text) or holds_key(text) for text in readings):
        return SecretFinding(has_key=True)
    if not with_weak:
        return SecretFinding()
    matches = sorted({match for text in readings for match in list_weak_matches(text)})
    return SecretFinding(
        weak_digest=hashlib.sha256(repr(matches).encode()).digest() if matches else b""
    )


def contains_credentials(content: bytes, secrets: Secrets) -> bool:
    """Whether a file holds a key, a token, a password, or one of the environment's `secrets`."""
    return any(search_secrets(content, secrets))


def explain_secret(name: str) -> str:
    return f"it holds the value of {name}, which travels only with `env=[{name!r}]`"
