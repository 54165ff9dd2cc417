"""Lets uv ask this machine's package indexes without any of the owner's credentials.

uv finds credentials in URLs, variables, netrc, keyrings and its own store. So it gets an empty home
directory, and only the variables and settings that are listed here.
"""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import tomlkit

from econode.errors import Error
from econode.machine import package_index

REMEDY = (
    "its owner can run `econode peers --grant NAME --index`, or set `index_for_all = true` in"
    " [sharing]"
)
_PYPI = "https://pypi.org/simple"
_VARIABLES = re.compile(
    r"PATH|LD_LIBRARY_PATH|TMPDIR|SSL_CERT_(FILE|DIR)|(?i:(https?|all|no)_proxy)"
    r"|UV_(OFFLINE|NATIVE_TLS|SYSTEM_CERTS|INSECURE_HOST|EXCLUDE_NEWER|TORCH_BACKEND"
    r"|HTTP_(TIMEOUT|CONNECT_TIMEOUT|RETRIES)|CONCURRENT_\w+)"
)
_SETTINGS = (
    *("offline", "native-tls", "system-certs", "allow-insecure-host", "torch-backend"),
    *("http-proxy", "https-proxy", "no-proxy", "exclude-newer", "exclude-newer-package"),
)
_URL = re.compile(r"(?!file:)\w+://(?P<authority>[^/?]*)(?P<rest>.*)", re.IGNORECASE)
_LOGIN = re.compile(r"[?@]|/t/")
"""Matches a query, or conda's /t/TOKEN."""
_LONG_PART = re.compile(r"[\w-]{16,}")
_WORD = re.compile(r"([a-z]*([A-Z][a-z]{2,})*|[A-Z]{1,8}|PyPI)[0-9]{0,4}")
"""A word as people write it, such as pypi, PythonProxy or cu121. A token has others."""
_INDEX_NAME = re.compile(r"^[\w.-]+=")


class PackageSource(NamedTuple):
    """An index, or with `is_flat` a folder or page of wheels. The default one replaces PyPI."""

    url: str
    is_flat: bool = False
    is_default: bool = False

    def list_options(self) -> list[str]:
        if self.is_flat:
            return ["--no-index", f"--find-links={self.url}"]
        return [f"--default-index={self.url}"]


def has_credentials(url: str) -> bool:
    """Whether a URL has a user, a password, or what may be a token."""
    parts = _URL.match(url)
    if parts is None:
        return False
    if "@" in parts["authority"] or _LOGIN.search(parts["rest"]):
        return True
    words = (word for part in _LONG_PART.findall(parts["rest"]) for word in re.split("[-_]", part))
    return not all(map(_WORD.fullmatch, words))


def list_sources() -> list[PackageSource]:
    """All places in which the owner's uv seeks wheels, the default index last. Raises Error."""
    try:
        return _list_sources()
    except AttributeError, KeyError, TypeError:
        detail = "an index in uv.toml has no URL, or a value of the wrong type"
        raise Error("invalid-config", detail, remedy="see `uv pip list`") from None


def _list_sources() -> list[PackageSource]:
    command, variables = package_index.make_command("install")
    tables = package_index.read_uv_settings()
    sources = list(_read_variables(variables))
    for folder, table in tables:
        for source in _read_table(table):
            url = source.url if "://" in source.url else os.path.join(folder, source.url)
            sources.append(source._replace(url=url))
    links = [source for source in sources if source.is_flat and not source.is_default]
    no_index = next((table["no-index"] for _, table in tables if "no-index" in table), False)
    if no_index or "--no-index" in command:
        return links
    extras = [source for source in sources if not (source.is_flat or source.is_default)]
    defaults = [source for source in sources if source.is_default]
    indexes = (index for _, table in tables for index in table.get("index", ()))
    if not any(index.get("default") for index in indexes):  # an explicit one also turns PyPI off
        defaults.append(PackageSource(_PYPI, is_default=True))
    return [*links, *extras, *defaults[:1]]


def _read_variables(variables: Mapping[str, str]) -> Iterator[PackageSource]:
    for url in filter(None, variables.get("UV_FIND_LINKS", "").split(",")):
        yield PackageSource(url.strip(), is_flat=True)
    for name in ("UV_INDEX", "UV_EXTRA_INDEX_URL"):
        for entry in variables.get(name, "").split():
            yield PackageSource(_INDEX_NAME.sub("", entry))
    for name in ("UV_DEFAULT_INDEX", "UV_INDEX_URL"):
        if entry := variables.get(name, "").strip():
            yield PackageSource(_INDEX_NAME.sub("", entry), is_default=True)


def _read_table(table: Mapping[str, Any]) -> Iterator[PackageSource]:
    for url in table.get("find-links", ()):
        yield PackageSource(url, is_flat=True)
    for index in table.get("index", ()):
        if not index.get("explicit"):
            yield PackageSource(
                index["url"], index.get("format") == "flat", bool(index.get("default"))
            )
    yield from map(PackageSource, table.get("extra-index-url", ()))
    if url := table.get("index-url"):
        yield PackageSource(url, is_default=True)


def make_environment(variables: Mapping[str, str], home: Path) -> dict[str, str]:
    """Reduce uv's `variables`, and write its settings into the new folder `home`. Raises Error."""
    settings = {}
    for _, table in reversed(package_index.read_uv_settings()):
        settings.update({key: table[key] for key in _SETTINGS if key in table})
    home.mkdir(mode=0o700)
    (home / "uv.toml").write_text(tomlkit.dumps(settings))
    kept = {name: value for name, value in variables.items() if _VARIABLES.fullmatch(name)}
    return kept | {"HOME": str(home), "UV_CONFIG_FILE": str(home / "uv.toml")}
