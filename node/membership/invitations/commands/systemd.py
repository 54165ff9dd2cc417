"""Runs a node as a service of the user's systemd."""

import os
from pathlib import Path

from node.commands.common import hint
from node.membership.invitations.commands.service_manager import run_tool, write_private
from node.membership.invitations.commands.service_unit import list_variables, render_unit
from node.problem import Problem


class SystemdUnit:
    """A `Service` on Linux."""

    starts_at = "boot"

    def __init__(self, name: str) -> None:
        config_folder = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
        self.path = config_folder / "systemd" / "user" / f"{name}.service"
        self.diagnosis = f"journalctl --user -u {self.path.name}"

    def require_manager(self) -> None:
        _run_systemctl("show-environment")

    def write(self, home: Path) -> list[str]:
        previous = os.fsdecode(self.path.read_bytes()) if self.path.exists() else ""
        text = render_unit(home, os.environ, previous)
        write_private(self.path, os.fsencode(text))
        return list_variables(text)

    def start(self) -> None:
        _run_systemctl("daemon-reload")
        _run_systemctl("enable", "--now", self.path.name)
        if run_tool("loginctl", "--no-ask-password", "enable-linger").returncode:
            remedy = "sudo loginctl enable-linger $USER"
            hint(f"it runs only while you are logged in, until: {remedy}", False)

    def has_failed(self) -> bool:
        return run_tool("systemctl", "--user", "is-active", self.path.name).returncode != 0

    def stop(self) -> None:
        _run_systemctl("stop", self.path.name)

    def remove(self) -> None:
        _run_systemctl("disable", "--now", self.path.name)
        self.path.unlink()
        _run_systemctl("daemon-reload")


def _run_systemctl(*words: str) -> None:
    if (result := run_tool("systemctl", "--user", *words)).returncode:
        raise Problem(
            "no-systemd",
            f"`systemctl --user {words[0]}` has failed: {' '.join(result.stderr.split())}",
            remedy="log in directly, not through su or sudo; on WSL2, turn systemd on. Without"
            " systemd, omit --service (docs/owner.md)",
        )
