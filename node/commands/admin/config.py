"""The commands `econode config check`, `show` and `offer`, for the node's settings."""

import json as json_module
import textwrap
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import (
    BuyersOption,
    HomeOption,
    JsonOption,
    get_columns,
    hint,
    make_app,
    open_home,
    render_table,
    show,
)
from node.text.shell import quote, render_command

if TYPE_CHECKING:
    from node.home.config_file import ConfigSetting

app = make_app("Check and show the configuration.")
SetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="SECTION.KEY=VALUE",
        help="Override a key, as `start --set` does; repeatable.",
    ),
]
_VALUE_CHARS_MAX = 60
_DESCRIPTION_COLUMNS_MAX = 96


@app.command("check")
def check(settings: SetOption = None, home: HomeOption = None, json: JsonOption = False) -> None:
    """Check the node's settings (config.toml, environment and flags) without starting the node.

    On an error, exits with 1 and names the file and line, the variable or the flag. For an unknown
    key, suggests the closest known one.

    \b
    Example:
      econode config check
    """
    from node.home.config_file import load_runnable
    from node.machine.installation import list_incompatible_extras

    node_home = open_home(home)
    effective = _load(node_home, settings)
    _, missing = load_runnable(node_home.config_path, flags=settings or ())
    if missing:
        raise missing[0]
    for problem in list_incompatible_extras():
        hint(f"note: {problem.detail}; {problem.remedy}", json)
    has_secrets = effective != _redact(effective)
    group_and_others = 0o077
    if has_secrets and node_home.config_path.stat().st_mode & group_and_others:
        hint(f"others can read the passwords in it: chmod 600 {quote(node_home.config_path)}", json)
    changed = [item for item in effective if item.value != item.default]
    document = {
        "valid": True,
        "file": str(node_home.config_path),
        "keys": len(effective),
        "changed": [item.name for item in changed],
    }
    lines = [
        (
            f"{node_home.config_path} is valid: {len(changed)} of {len(effective)} keys differ from"
            " their defaults"
        )
    ]
    show(document, json, lambda: lines)


@app.command("offer")
def offer(
    names: Annotated[
        list[str],
        typer.Argument(
            metavar="NAME...", help="Built-in capabilities, such as file-stats or python."
        ),
    ],
    home: HomeOption = None,
    json: JsonOption = False,
    buyers: BuyersOption = None,
) -> None:
    """Make this node offer to run built-in kinds of task, by adding them to config.toml.

    After its next start, the node offers them at the default price for new nodes.

    \b
    Example:
      econode config offer python
      econode config offer native --buyers all
    """
    from node.home.built_in import add_offers, list_new_offers, price_offers
    from node.home.config_file import list_missing, load_config
    from node.native.promise import PROGRAMS_ALLOWED

    node_home = open_home(home)
    node_home.check_initialised()
    added = list_new_offers(node_home.config_path, names, buyers)
    add_offers(node_home.config_path, price_offers(added, node_home))
    document = {"file": str(node_home.config_path), "added": [entry.name for entry in added]}
    listed = ", ".join(entry.name for entry in added) or "nothing new"
    show(document, json, lambda: [f"added to {node_home.config_path}: {listed}"])
    if any(entry.programs for entry in added):
        hint(f"note: {PROGRAMS_ALLOWED}; to forbid that, set programs = false there", json)
    for problem in list_missing(node_home.config_path, load_config(node_home.config_path)):
        hint(f"note: {problem.detail}; {problem.remedy}", json)
    hint(f"next: {render_command('up', home=node_home.path)}", json)


@app.command("show")
def show_config(
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME]...", help="A section or SECTION.KEY to show, with its description."
        ),
    ] = None,
    changed: Annotated[
        bool, typer.Option("--changed", help="Show only what differs from the default.")
    ] = False,
    settings: SetOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show each effective setting and its source.

    Flags override the environment (ECONODE_SECTION_KEY), which overrides config.toml, which
    overrides the defaults.

    \b
    Example:
      econode config show --changed
      econode config show ledger agent.workers
    """
    effective = _redact(_load(open_home(home), settings))
    chosen = [item for item in effective if not names or _is_named(item.name, names)]
    if names and not chosen:
        raise _unknown_key_problem(names, effective)
    chosen = [item for item in chosen if not changed or item.value != item.default]
    document = {"settings": [_describe(item) for item in chosen]}
    show(document, json, lambda: _render_with_descriptions(chosen) if names else _render(chosen))
    if not names:
        hint("descriptions and defaults: econode config show SECTION", json)


def _load(home: Any, settings: list[str] | None) -> list[ConfigSetting]:
    from node.home.config_file import load_settings

    home.check_initialised()
    return load_settings(home.config_path, flags=settings or ())


def _is_named(name: str, wanted: list[str]) -> bool:
    return any(name == item or name.startswith((f"{item}.", f"{item}[")) for item in wanted)


def _unknown_key_problem(names: list[str], effective: list[ConfigSetting]) -> Exception:
    import difflib

    from node.problem import Problem

    known = [item.name for item in effective] + [item.name.partition(".")[0] for item in effective]
    suggestions = difflib.get_close_matches(names[0], known, n=1)
    return Problem(
        "unknown-key",
        f"there is no key or section {names[0]!r}",
        remedy=f"did you mean {suggestions[0]!r}?"
        if suggestions
        else "`econode config show` lists all",
    )


def _redact(effective: list[ConfigSetting]) -> list[ConfigSetting]:
    """Remove secrets, such as passwords in URLs, from the settings: users share this output."""
    import msgspec

    from node.text.redact import hide_secrets

    def clean(value: Any) -> Any:
        if isinstance(value, dict):
            return {name: clean(item) for name, item in value.items()}
        return hide_secrets(value) if isinstance(value, str) else value

    return [msgspec.structs.replace(item, value=clean(item.value)) for item in effective]


def _describe(item: ConfigSetting) -> dict[str, Any]:
    return {
        "name": item.name,
        "value": item.value,
        "origin": item.origin,
        "default": item.default,
        "reason": item.reason,
    }


def _render(chosen: list[ConfigSetting]) -> list[str]:
    rows = [(item.name, _to_text(item.value), item.origin) for item in chosen]
    return render_table(("key", "value", "from"), rows)


def _render_with_descriptions(chosen: list[ConfigSetting]) -> list[str]:
    lines: list[str] = []
    width = min(get_columns(), _DESCRIPTION_COLUMNS_MAX) - 4
    for item in chosen:
        lines.append(f"{item.name} = {_to_text(item.value)}  ({item.origin})")
        if item.default is not None:
            lines.append(f"    default: {_to_text(item.default)}")
        lines += [f"    {line}" for line in textwrap.wrap(item.reason, width)]
    return lines


def _to_text(value: Any) -> str:
    text = json_module.dumps(value, ensure_ascii=False)
    if len(text) <= _VALUE_CHARS_MAX:
        return text
    return f"{text[:_VALUE_CHARS_MAX]}…"
