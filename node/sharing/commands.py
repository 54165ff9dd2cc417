"""econode share: shows and changes when, and how much, this machine works for others."""

import re
import time
from contextlib import nullcontext
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    BuyersOption,
    HomeOption,
    JsonOption,
    hint,
    open_home,
    parse_duration,
    render_pairs,
    show,
)

if TYPE_CHECKING:
    from node.home.folder import Home

_HOURS = re.compile(r"(\d{1,2})(?::(\d\d))?[-\u2013](\d{1,2})(?::(\d\d))?", re.ASCII)
_CORES_MAX = 256
_FROZEN = "any long calls stay frozen in memory until the pause ends; `econode share off` ends them"
_Changes = dict[tuple[str, str], object]
"""New values by section and key of config.toml."""


class Action(StrEnum):
    ON = "on"
    OFF = "off"
    PAUSE = "pause"
    RESUME = "resume"


class Level(StrEnum):
    IDLE = "idle"
    NORMAL = "normal"


_ActionArgument = Annotated[
    Action | None,
    typer.Argument(
        metavar="[on|off|pause|resume]",
        help="on and off: whether others may run commands and functions here. pause and resume: all"
        " that this node sells, models too.",
        show_default=False,
        case_sensitive=False,
    ),
]
_CommandsOption = Annotated[
    bool | None,
    typer.Option(
        "--commands/--no-commands",
        help="Whether buyers may also run whole programs here, in a container.",
        show_default=False,
    ),
]
_BatteryOption = Annotated[
    bool | None,
    typer.Option(
        "--on-battery/--not-on-battery",
        help="Whether to sell while the machine runs on its battery.",
        show_default=False,
    ),
]


def _share(
    action: _ActionArgument = None,
    pause_for: Annotated[
        str | None, typer.Option("--for", metavar="TIME", help="End the pause after this time: 2h.")
    ] = None,
    cores: Annotated[
        int | None,
        typer.Option(min=0, max=_CORES_MAX, help="Use at most so many cores; 0 for all."),
    ] = None,
    memory: Annotated[
        str | None,
        typer.Option(metavar="SIZE", help="Use at most so much memory: 4GiB; 0 for the default."),
    ] = None,
    hours: Annotated[
        str | None,
        typer.Option(metavar="FROM-TO", help="Sell only in these hours: 22-7, 8:30-17, or always."),
    ] = None,
    on_battery: _BatteryOption = None,
    priority: Annotated[
        Level | None, typer.Option(help="idle: your own programs always come first.")
    ] = None,
    commands: _CommandsOption = None,
    buyers: BuyersOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Pause or limit others' work.

    Changes apply to the running node, and are kept. A pause freezes direct calls that have run for
    10 s, hands other work back to its buyers, and is never fined. Frozen calls keep their memory
    until it runs short; `off` ends them. Without arguments, shows the settings.

    \b
    Example:
      econode share
      econode share pause --for 2h
      econode share on --cores 4 --memory 8GiB
      econode share --hours 22-7 --not-on-battery
    """
    if buyers is not None and action is not Action.ON:
        raise typer.BadParameter("--buyers says whom this machine serves: use it with `on`")
    changes = _read_action(action, pause_for)
    _check_cores(cores)
    options: _Changes = {
        ("agent", "workers"): cores,
        ("agent", "cores"): cores,
        ("agent", "memory_bytes"): None if memory is None else _read_memory(memory),
        ("sharing", "hours"): None if hours is None else _read_hours(hours),
        ("sharing", "on_battery"): on_battery,
        ("sharing", "priority"): None if priority is None else priority.value,
    }
    if commands is not None:
        changes["sharing", "commands"] = "on" if commands else "off"
    changes |= {key: value for key, value in options.items() if value is not None}
    node_home = open_home(home)
    node_home.check_initialised()
    _change(node_home, action, buyers, changes, json)


def _read_action(action: Action | None, pause_for: str | None) -> _Changes:
    if pause_for is not None and action is not Action.PAUSE:
        raise typer.BadParameter("--for says how long a pause lasts: use it with `pause`")
    if action is None:
        return {}
    if action is Action.OFF:
        return {("sharing", "functions"): False}
    resume_at = 0 if pause_for is None else round(time.time() + parse_duration(pause_for) / 1_000)
    return {("sharing", "paused"): action is Action.PAUSE, ("sharing", "resume_at"): resume_at}


def _check_cores(cores: int | None) -> None:
    from econode.machine.machine_size import count_cores

    if cores and cores > count_cores():
        detail = f"expected at most this machine's {count_cores()}, got {cores}"
        raise typer.BadParameter(detail, param_hint="--cores")


def _read_memory(text: str) -> int:
    from econode.machine.machine_size import read_shareable_bytes
    from econode.text.memory_sizes import format_memory_size
    from econode.text.quantities import Unclear, read_size
    from node.home.config import MEMORY_BYTES_MIN

    try:
        size = read_size(text)
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint="--memory") from None
    total_bytes = read_shareable_bytes()
    if size and not MEMORY_BYTES_MIN <= size <= total_bytes:
        maximum = format_memory_size(total_bytes)
        detail = f"expected 16 MiB to {maximum}, with a unit, got {text!r}"
        raise typer.BadParameter(detail, param_hint="--memory")
    return size


def _read_hours(text: str) -> str:
    """Parse --hours into the value of [sharing] hours: `HH:MM-HH:MM`, or empty for always."""
    if (plain := "".join(text.lower().split())) == "always":
        return ""
    if matched := _HOURS.fullmatch(plain):
        numbers = [int(digits or 0) for digits in matched.groups()]
        times = [numbers[:2], numbers[2:]]
        if all(minute < 60 and 60 * hour + minute <= 24 * 60 for hour, minute in times):
            start, end = (f"{hour % 24:02}:{minute:02}" for hour, minute in times)
            if times[0] != times[1]:
                return "" if start == end else f"{start}-{end}"
    detail = (
        f"expected hours of the 24-hour clock, such as 22-7 or 8:30-17, or always; got {text!r}"
    )
    raise typer.BadParameter(detail, param_hint="--hours")


def _store(home: Home, action: Action | None, buyers: str | None, changes: _Changes) -> None:
    """Put the changes into config.toml. Raises Problem."""
    from node.home.config_edits import set_keys
    from node.membership.invitations.commands.sharing import (
        describe_sharing,
        record_sharing,
        require_fitness,
    )
    from node.sharing.schedule import read_on_battery

    if action is Action.ON:
        require_fitness(home)
        record_sharing(home, True, buyers)
        hint(describe_sharing(home), False)
    if changes:
        set_keys(home.config_path, changes)
    if changes.get(("sharing", "on_battery")) is False and read_on_battery() is None:
        hint("this machine reports no battery, so --not-on-battery changes nothing now", False)


def _change(
    home: Home, action: Action | None, buyers: str | None, changes: _Changes, as_json: bool
) -> None:
    from node.client.client import connect
    from node.commands.running import find_node
    from node.commands.status.sharing_words import describe_limits, describe_state
    from node.membership.invitations.commands.roles import keep_bond
    from node.membership.invitations.commands.sharing import serves_only_own
    from node.sharing import routes

    # If the node is just starting, wait for it before changing config.toml, so that it can be told
    # to reload the file.
    client = find_node(home) if changes else connect(home)
    with client or nullcontext():
        _store(home, action, buyers, changes)
        if client is None:
            show({"stored": True}, as_json, lambda: ["stored; it applies when the node starts"])
            return
        current = None if changes else client.status().sharing
        state = client.call(routes.RELOAD) if current is None else current
        show(state, as_json, lambda: render_pairs([describe_state(state), *describe_limits(state)]))
        if action is Action.PAUSE and state.functions:
            hint(_FROZEN, as_json)
        if action is Action.ON and not serves_only_own(home):
            keep_bond(home, client, as_json)


def register(root: typer.Typer) -> None:
    root.command("share")(_share)
