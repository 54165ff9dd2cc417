"""Writes the systemd unit of a user service, with the settings of the shell that asks for it."""

import os
import re
import sys
from collections.abc import Mapping
from fnmatch import fnmatchcase
from pathlib import Path

_SETTINGS = (
    "PATH",
    "TZ",
    "ECONODE_*",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "SSL_CERT_*",
    "REQUESTS_CA_BUNDLE",
    "UV_*",
    "PIP_*",
    "PYENV_ROOT",
    "CONDA_CHANNEL_ALIAS",
    "CUDA_VISIBLE_DEVICES",
    "HF_*",
    "OTEL_*",
    "XDG_CONFIG_*",
    "XDG_CACHE_HOME",
    "XDG_DATA_HOME",
)
"""The variables that the node, or an installer that it starts, reads."""
_UNNEEDED = re.compile(
    r"ECONODE_(HOME|GIT|KEY|PASSPHRASE|INVITATION|MODEL_KEY|A2A_TOKEN)(_FILE)?|UV_PUBLISH_.*"
)
"""Variables that only a command needs. Most are secrets, which should not be copied needlessly."""
_VARIABLE_LINE = re.compile(r'^Environment="(\w+)=.*', re.MULTILINE)
_UNIT = """\
# Written by `econode up --service`. `econode down --no-service` removes it.
[Unit]
Description=Econode, a peer-to-peer node

[Service]
ExecStart={command}
{variables}
Restart=on-failure
RestartSec=5
TimeoutStopSec=40
# Only the node gets SIGTERM: a task's program that ends with an error would reject its input.
KillMode=mixed
# A run that the kernel kills for its memory must not take the node with it.
OOMPolicy=continue
# Guests run in a control group of low priority, which the node makes inside this unit.
Delegate=cpu io
Environment=DELEGATED_UNIT=%n

[Install]
WantedBy=default.target
"""


def render_unit(home: Path, environment: Mapping[str, str], previous_unit: str = "") -> str:
    """The unit's text. Variables of `previous_unit` stay, unless `environment` sets them anew."""
    command = " ".join(_quote(argument).replace("$", "$$") for argument in make_command(home))
    lines = {line[1]: line[0] for line in _VARIABLE_LINE.finditer(previous_unit)}
    for name in filter(is_setting, environment):
        lines[name] = "Environment=" + _quote(f"{name}={environment[name]}")
    return _UNIT.format(command=command, variables="\n".join(sorted(lines.values())))


def list_variables(unit: str) -> list[str]:
    return _VARIABLE_LINE.findall(unit)


def is_setting(name: str) -> bool:
    if _UNNEEDED.fullmatch(name):
        return False
    # Proxies are often named in lower case.
    return any(fnmatchcase(name.upper(), pattern) for pattern in _SETTINGS)


def make_command(home: Path) -> list[str]:
    """The command by which a service starts the node of this home."""
    return [*_find_program(), "start", "--home", str(home.resolve())]


def _find_program() -> list[str]:
    """The command that starts Econode. The `econode` link is preferred, because it stays valid when
    an upgrade replaces the environment behind it."""
    if os.path.basename(sys.argv[0]) == "econode":
        return [os.path.abspath(sys.argv[0])]
    return [sys.executable, "-P", "-m", "node.cli"]


def _quote(word: str) -> str:
    """One word of a unit's line, as systemd.syntax(7) reads it."""
    escapes = {"\\": "\\\\", '"': '\\"', "\n": "\\n", "\r": "\\r", "%": "%%"}
    escaped = "".join(escapes.get(character, character) for character in word)
    return f'"{escaped}"'
