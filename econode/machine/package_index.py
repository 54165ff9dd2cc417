"""Builds command lines for the package installer `uv` that use this machine's package index and
accept only wheels.

uv reads its own settings. If they name no index, pip's settings are passed on to uv.
"""

import configparser
import os
import sys
import tomllib
from contextlib import suppress
from pathlib import Path
from typing import Any

from econode.errors import Error
from econode.machine import platforms
from econode.plain_text import NotText, decode

PYTHON = "{}.{}".format(*sys.version_info)
FULL_PYTHON = "{}.{}.{}".format(*sys.version_info)
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
"""The minor versions on which the client runs, and which a seller therefore offers."""
MACHINE = platforms.MACHINE
GLIBC_MIN = platforms.GLIBC_MIN
_UV_GLIBCS = [(2, minor) for minor in range(31, 41)]
"""The later versions of glibc for which uv can choose wheels."""
UV_WORKING_FOLDER = "/"
"""The working folder for uv. Anywhere else, uv might obey a project's `uv.toml` in that folder or
above it."""

_TRUE = ("1", "true", "yes", "on")
_UV_INDEX_KEYS = (
    "index",
    "default-index",
    "index-url",
    "extra-index-url",
    "find-links",
    "no-index",
)
_UV_VARIABLE_BY_PIP_KEY = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_INDEX",
    "find-links": "UV_FIND_LINKS",
    "trusted-host": "UV_INSECURE_HOST",
}
_HIDDEN_VARIABLES = frozenset(
    {
        *("UV_CONSTRAINT", "UV_OVERRIDE", "UV_EXCLUDE", "UV_COMPILE_BYTECODE", "UV_PYTHON"),
        *("UV_REQUIRE_HASHES", "UV_NO_VERIFY_HASHES", "UV_WORKING_DIR", "UV_PROJECT"),
    }
)
"""Environment variables that are hidden from uv. They are meant for the user's own projects, and
would change which packages are locked or installed."""


def find_uv() -> str:
    """The path of uv. Raises Error without it."""
    try:
        from uv import find_uv_bin

        return find_uv_bin()
    except (ImportError, FileNotFoundError):
        raise Error(
            "not-installed",
            "the extra `native` is not installed: functions that travel with their packages need"
            " uv, cloudpickle and threadpoolctl",
            remedy="pip install uv cloudpickle threadpoolctl",
        ) from None


def make_environment() -> dict[str, str]:
    """The environment for uv, with pip's certificate authorities. Raises Error."""
    environment = {key: value for key, value in os.environ.items() if key not in _HIDDEN_VARIABLES}
    if cert := _read_pip_settings().get("cert"):
        environment.setdefault("SSL_CERT_FILE", cert)
    return environment


def make_command(
    verb: str,
    python: str = FULL_PYTHON,
    machine: str = MACHINE,
    executable: str = sys.executable,
    glibc: platforms.Glibc = GLIBC_MIN,
) -> tuple[list[str], dict[str, str]]:
    """Return the start of the command `uv pip VERB`, and the environment to run it in.

    The command selects wheels for the Python version `python` on the architecture `machine`.
    Scripts that it installs will use the interpreter `executable`. Raises Error if uv is missing.
    """
    command = [find_uv(), "pip", verb, "--quiet", "--color=never", "--no-python-downloads"]
    command += ["--only-binary=:all:", "--no-sources", f"--python={executable}"]
    command += [f"--python-version={python}"]
    nearest = max((known for known in _UV_GLIBCS if known <= glibc), default=GLIBC_MIN)
    command += ["--python-platform={}-manylinux_{}_{}".format(machine, *nearest)]
    environment = make_environment()
    pip = _read_pip_settings()
    if not _has_uv_index():
        environment.setdefault("UV_INDEX_STRATEGY", "unsafe-best-match")  # as pip chooses
        has_index = pip.get("no-index", "").lower() not in _TRUE
        for key in _UV_VARIABLE_BY_PIP_KEY.keys() & pip.keys():
            separator = "," if key == "find-links" else " "
            values = pip[key].split()
            # pip passes over a missing folder. Without an index, uv's error about it is the cause.
            if key == "find-links" and has_index:
                values = [x for x in values if not os.path.isabs(x) or os.path.exists(x)]
            if values:
                environment.setdefault(_UV_VARIABLE_BY_PIP_KEY[key], separator.join(values))
        if not has_index:
            command.append("--no-index")
    return command, environment


def _list_config_folders() -> list[Path]:
    """The system's and the user's configuration folders. Later ones take precedence."""
    shared = (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")
    user_folder = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return [*map(Path, shared), Path("/etc"), Path(user_folder)]


def _has_uv_index() -> bool:
    if any(os.environ.get(f"UV_{key.upper().replace('-', '_')}") for key in _UV_INDEX_KEYS):
        return True
    with suppress(Error):  # uv itself reports a damaged file
        return any(table.keys() & _UV_INDEX_KEYS for _, table in read_uv_settings())
    return False


def read_uv_settings() -> list[tuple[Path, dict[str, Any]]]:
    """The tables that `uv pip` obeys, each with its file's folder. Earlier ones take precedence.

    Raises Error.
    """
    *system, user = (folder / "uv" / "uv.toml" for folder in _list_config_folders())
    paths = [user, *list(filter(os.path.isfile, system))[:1]]
    if config_file := os.environ.get("UV_CONFIG_FILE"):
        paths = [Path(UV_WORKING_FOLDER, config_file)]
    elif os.environ.get("UV_NO_CONFIG", "").lower() in _TRUE:
        paths = []
    tables = []
    for path in paths:
        if not (config_file or os.path.isfile(path)):
            continue
        try:
            settings = tomllib.loads(decode(path.read_bytes()))
            tables += [(path.parent, dict(settings.get("pip", {}))), (path.parent, settings)]
        except (OSError, ValueError, TypeError) as error:
            detail = f"uv's settings in {path} cannot be read: {error}"
            raise Error("invalid-config", detail, remedy="see `uv pip list`") from None
    return tables


def _read_pip_settings() -> dict[str, str]:
    *system, user_folder = _list_config_folders()
    paths = [*(folder / "pip" / "pip.conf" for folder in system), Path("/etc/pip.conf")]
    paths += [Path(os.path.expanduser("~/.pip/pip.conf")), user_folder / "pip" / "pip.conf"]
    paths += [Path(sys.prefix, "pip.conf")]
    if config_file := os.environ.get("PIP_CONFIG_FILE"):
        paths = [] if config_file == os.devnull else [*paths, Path(config_file)]
    parser = configparser.RawConfigParser()
    for path in paths:
        try:
            with suppress(OSError):  # pip skips a file that it cannot open
                parser.read_string(decode(path.read_bytes()), str(path))
        except (configparser.Error, NotText) as error:
            detail = f"pip's settings cannot be read: {str(error).splitlines()[0]}"
            raise Error("invalid-config", detail, str(path), "see `pip config debug`") from None
    sections = filter(parser.has_section, ("global", "install"))
    pairs = [pair for section in sections for pair in parser.items(section)]
    pairs += [
        (key.removeprefix("PIP_"), value)
        for key, value in os.environ.items()
        if key.startswith("PIP_")
    ]
    return {key.lower().replace("_", "-"): value for key, value in pairs if value}
