"""Assembles all commands of `econode` into one tree, including those of features and plugins."""

import os
from collections.abc import Sequence
from copy import copy
from importlib import metadata
from typing import Annotated, Any, cast

import typer

from node.commands import completion
from node.commands.access import a2a, mcp, token
from node.commands.admin import config, doctor, home, relay, start
from node.commands.common import make_app
from node.commands.copying import register_command_tree
from node.commands.group import CommandGroup
from node.commands.peers import command as peers_command
from node.commands.peers import directory, reputation
from node.commands.repeated import guard_plugin
from node.commands.status import network
from node.feature_list import import_from_features
from node.ledger.commands import proof, recovery, trace
from node.membership.commands import committee, genesis, member, stake, upgrade
from node.problem import Problem
from node.version import get_version

COMMANDS_GROUP = "econode.commands"
_CORE_TITLES = {
    "Start here": "up join invite down status dashboard doctor",
    "Pool machines": "exec share job peers",
    "Share a language model": "serve token",
    "Share a memory": "memory space mcp",
}
"""The headings of `--help`, each with its commands."""
_TITLES = {
    **_CORE_TITLES,
    "Pool machines": "exec share job queue peers",
    "Run a node": "init id start config hook relay completion",
    "Buy and sell": "stake run task ask file graph reoffer tabs auction market variable a2a",
    "Members and rules": "member committee genesis upgrade poll rules allowance returns successor",
    "Share other state": "doc actor data cell lock elect once barrier count",
    "Know your peers": "name directory reputation",
    "Check and prove": "ledger proof evidence trace anomalies debug",
    "Develop": "devnet bench sim soak vectors",
}
"""The headings of `--help --all`. Commands that are not named here stand under `_OTHERS`."""
_OTHERS = "More"
_TOKEN_COMMANDS = (
    *("exec", "job", "queue", "mcp", "a2a", "status", "completion"),
    *("memory", "space", "stake", "run", "ask", "task", "file", "graph"),
)
"""These reach the node only by its API. Others may act as the owner, by the home's files."""
_HELP_WORDS = frozenset({"--help", "-h", "--all"})
_FOOTER = (
    "To see who runs and who waits: econode queue."
    " In Python, econode.Executor runs your functions on the pooled machines, in place of"
    " ProcessPoolExecutor. For all commands, run: econode --help --all"
)


class _Root(CommandGroup):
    """The root group, which also offers the commands that other packages add as entry points."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Handle `--help --all` here: Typer shows the help before it reads any later option."""
        ctx.meta["shows_all"] = "--all" in args and _HELP_WORDS.issuperset(args)
        return super().parse_args(ctx, ["--help"] if ctx.meta["shows_all"] else args)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        resolved = super().resolve_command(ctx, args)
        if "ECONODE_TOKEN" in os.environ and not ctx.resilient_parsing:
            _check_token_command(args)
        return resolved

    def list_commands(self, ctx: Any) -> list[str]:
        return [*super().list_commands(ctx), *sorted(_find_plugins())]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if (built_in := super().get_command(ctx, cmd_name)) is not None:
            return built_in
        plugin = _find_plugins().get(cmd_name)  # this reads every installed package's metadata
        return None if plugin is None else _load_plugin(plugin)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands in titled groups, below the "Commands" line that programs look for."""
        shows_all = ctx.meta.get("shows_all")
        names = self.list_commands(ctx) if shows_all else " ".join(_CORE_TITLES.values()).split()
        width = max(map(len, names))
        titles = {name: title for title, words in _TITLES.items() for name in words.split()}
        rows: dict[str, list[tuple[str, str]]] = {title: [] for title in (*_TITLES, _OTHERS)}
        for name in sorted(names, key=[*titles, *names].index):
            command = self.get_command(ctx, name)
            if command is not None and not command.hidden:
                text = command.get_short_help_str(formatter.width - 6 - width)
                rows[titles.get(name, _OTHERS)].append((name.ljust(width), text))
        with formatter.section("Commands"):
            pass
        for title, commands in rows.items():
            if commands:
                with formatter.section(title):
                    formatter.write_dl(commands)
        if not shows_all:
            formatter.write_paragraph()
            formatter.write_text(_FOOTER)


def _check_token_command(args: list[str]) -> None:
    asks_for_help = args[-1] in ("--help", "-h") and not any("-" in word for word in args[:-1])
    if args[0] not in _TOKEN_COMMANDS and not asks_for_help:
        detail = f"`econode {args[0]}` acts as the node's owner, and not under a token"
        remedy = "ask the owner to run it, without that variable"
        raise Problem("forbidden", detail, where="ECONODE_TOKEN", remedy=remedy, status=403)


def _find_plugins() -> dict[str, metadata.EntryPoint]:
    return {
        entry_point.name: entry_point for entry_point in metadata.entry_points(group=COMMANDS_GROUP)
    }


def _load_plugin(entry_point: metadata.EntryPoint) -> Any:
    try:
        command = typer.main.get_command(entry_point.load())
    except ImportError as error:
        # Only this plugin's command reports the error, when it is used; the others still work.
        return _make_unusable(entry_point.name, str(error))
    command.name = entry_point.name
    guard_plugin(command)
    return command


def _make_unusable(name: str, reason: str) -> Any:
    broken = make_app("")

    @broken.command(
        name, help="(cannot be loaded)", context_settings={"ignore_unknown_options": True}
    )
    def fail(arguments: Annotated[list[str] | None, typer.Argument(hidden=True)] = None) -> None:
        raise Problem(
            "broken-command",
            f"`{name}` cannot be loaded: {reason}",
            remedy="reinstall Econode",
        )

    return typer.main.get_command(broken)


def _show_version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"econode {get_version()}")
        raise typer.Exit(0)


app = make_app(
    "Pool machines, share language models and share a memory, with no central server.", _Root
)
home.register(app)
app.command("start")(start.start)
network.register(app)
peers_command.register(app)
doctor.register(app)
app.add_typer(config.app, name="config")
mcp.register(app)
a2a.register(app)
app.command("completion")(completion.completion)
app.command("relay")(relay.relay)
trace.register(app)
app.add_typer(genesis.app, name="genesis")
app.add_typer(committee.app, name="committee")
app.add_typer(proof.app, name="proof")
app.add_typer(stake.stake_app, name="stake")
app.add_typer(recovery.app, name="ledger")
app.add_typer(reputation.app, name="reputation")
app.add_typer(directory.app, name="directory")
app.add_typer(member.app, name="member")
app.add_typer(token.app, name="token")
app.add_typer(upgrade.app, name="upgrade")
app.add_typer(doctor.debug_app, name="debug")
for _commands in import_from_features("commands"):
    _commands.register(app)


@app.callback()
def _root(
    version: Annotated[
        bool,
        typer.Option("--version", callback=_show_version, is_eager=True, help="Print the version."),
    ] = False,
    shows_all: Annotated[
        bool, typer.Option("--all", help="With --help: list all commands.")
    ] = False,
) -> None:
    pass


def choose_branch(arguments: Sequence[str]) -> typer.Typer:
    """Return only the part of `app` that these arguments need.

    Typer would otherwise build all commands in order to run one.
    """
    if list(arguments) == ["--version"] or (arguments and _HELP_WORDS.issuperset(arguments)):
        return _make_outline(app)
    branch = copy(app)
    first_word = arguments[:1]
    branch.registered_commands = [
        command for command in app.registered_commands if command.name in first_word
    ]
    branch.registered_groups = [
        group for group in app.registered_groups if group.name in first_word
    ]
    if branch.registered_commands or branch.registered_groups:
        return branch
    if arguments and arguments[0] in _find_plugins():
        return branch
    return app


def _make_outline(tree: typer.Typer) -> typer.Typer:
    """A copy of the tree with only the top-level commands and their help, for a fast --help."""
    outline = copy(tree)
    outline.registered_commands = list(map(copy, tree.registered_commands))
    outline.registered_groups = list(map(copy, tree.registered_groups))
    for command in outline.registered_commands:
        command.help = command.help or command.callback.__doc__
        command.callback = lambda: None
    for group in outline.registered_groups:
        group.typer_instance = bare = copy(cast(typer.Typer, group.typer_instance))
        bare.registered_commands = []
        bare.registered_groups = []
    return outline


register_command_tree(choose_branch)
