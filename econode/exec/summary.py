"""The result of a command for programs. `--json` prints it, and `econode.commands` returns it."""

from dataclasses import dataclass, field
from typing import Any


@dataclass
class Summary:
    """How a command has ended, what it cost, and what became of its files.

    Paths are relative to `folder`. Texts may come from the partner.

    Attributes:
        job: The job's id; empty if it could not begin.
        partner: The PeerId of the machine that has the command.
        running: Whether the command still waits or runs.
        exit_code: The command's own exit code; None if it runs, was stopped or never began.
        cost: The credits paid so far.
        folder: The project's root on this machine.
        arrived: The files and links that this call has written here.
        deleted: The paths that this call has deleted here.
        held: The changes that wait in `econode-results`, each with its reason, such as `"code"`.
        not_delivered: The results that are lost or could not be put in place, each with the reason.
        stayed_home: The paths that were not sent, each with its reason, such as `"secret"`.
        failed_inputs: With `--each`, the inputs that have failed, each with the reason. If there
            are any, `exit_code` is 1 at the end.
        check: With `--check`, its outcome; else None. Its `verdict` is `"agree"`,
            `"agree-in-part"`, `"outvoted"`, `"differ"` or `"unchecked"`. The other keys are
            `detail`, `varying`, `excused`, `outvoted`, `blamed`, `versions` and `checks`.
        notes: The lines that `econode exec` would print beside the command's output.
        error: Why Econode has failed, has stopped the command or could not put its results in
            place, with the keys `type`, `detail`, `where` and `remedy`; else None.
    """

    job: str = ""
    partner: str = ""
    running: bool = False
    exit_code: int | None = None
    cost: float = 0.0
    folder: str = ""
    arrived: list[str] = field(default_factory=list)
    deleted: list[str] = field(default_factory=list)
    held: dict[str, str] = field(default_factory=dict)
    not_delivered: dict[str, str] = field(default_factory=dict)
    stayed_home: dict[str, str] = field(default_factory=dict)
    failed_inputs: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    error: dict[str, str] | None = None
    check: dict[str, Any] | None = None
