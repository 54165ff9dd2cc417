"""Asks for and stores the owner's consent to run others' Python functions on this machine. `econode
up` and `econode join` ask once."""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import ask_before_start, ask_yes, explain_question, is_attended
from node.commands.common import hint, make_printable

if TYPE_CHECKING:
    from node.home.config import CapabilityConfig
    from node.home.folder import Home

ShareOption = Annotated[
    bool | None,
    typer.Option(
        "--share/--no-share",
        help="Whether to run others' Python functions and commands in a sandbox: those"
        " of every account with credits in the network, or of --buyers. They may start this"
        " system's programs in it. The choice is kept. [ask once on a terminal; otherwise do not"
        " share]",
        show_default=False,
    ),
]
_EVERYBODY = "every account with credits in this network"
_QUESTION = """
Sharing lets others run their Python functions and any commands on this machine.
  Who:   everybody who has credits in the network {network}, now or later: its founders,
         those they invite, and anybody whom one of these invites or pays.
         To name the people instead, use --share --buyers PEERID,PEERID.
  How:   in a sandbox without your files or the network. They may start this system's
         programs, such as gzip, inside it. A flaw in the kernel or the processor could
         let code out, so share with people you trust.
  Gain:  they pay you credits. You can use their machines either way.
"""
_PROGRAMS_QUESTION = """
You share this machine, and so far each function runs as a single process.
Functions can now start further processes and this system's programs, such as gzip.
  How:   inside the same sandbox and limits, without your files or the network. They end
         with the call. Buyers can see which programs are installed, and reach more of
         the kernel.
  Else:  calls that need a program go back to their buyers.
"""
_COMMANDS_QUESTION = """
You share this machine for Python functions. Buyers can now also bring whole programs.
  How:   in a container without your files or the network, within the same limits. It has
         all of /usr, and reaches more of the kernel than a function does.
         Their folders stay on your disk for a week.
  Else:  `econode exec` does not use this machine. To agree later: econode share --commands
"""


def settle_sharing(home: Home, share: bool | None, buyers: str | None, *, may_ask: bool) -> bool:
    """Store the owner's choice in the home (the node's data directory). Returns whether the owner
    has chosen to share, now or earlier. The caller holds the home's lock. Raises Problem.
    """
    if not _list_function_offers(home):
        should_ask = share is None and may_ask and not home.asked_path.exists() and is_attended()
        if (share or should_ask) and (obstacle := _find_obstacle(home)):
            hint(f"this machine can buy, but cannot be shared: {obstacle}", False)
            hint("once that is corrected: econode up --share", False)
            return False
        if should_ask:
            share = _ask(home)
    if share and buyers is None and _was_shared_by_mine(home):
        buyers = "all"
    if share is not None:
        record_sharing(home, share, buyers)
    if may_ask and is_attended():
        _ask_about_programs(home)
        _ask_about_commands(home)
    return home.asked_path.exists() and bool(_list_function_offers(home))


def record_sharing(home: Home, share: bool, buyers: str | None) -> None:
    """Add the offer of functions to config.toml, or remove it. Raises Problem."""
    from econode.machine.syncing import write_atomic
    from node.home.config_edits import remove_offers, set_key
    from node.home.config_file import load_config
    from node.native.promise import TARGET

    commands = load_config(home.config_path).sharing.commands
    if share:
        if commands == "ask" and not _list_function_offers(home):
            set_key(home.config_path, "sharing", "commands", "on")
        _store_offer(home, buyers)
        if not load_config(home.config_path).sharing.functions:
            set_key(home.config_path, "sharing", "functions", True)
    else:
        remove_offers(home.config_path, TARGET)
        if commands == "on":
            set_key(home.config_path, "sharing", "commands", "ask")
    write_atomic(home.asked_path, b"The owner has chosen whether to share: see config.toml.\n")


def share_with_own(home: Home) -> None:
    """Offer functions and commands to the owner's machines, unless config.toml has an offer: each
    offer serves them. The caller must not hold the home's lock. Raises Problem."""
    from node.commands.peers.partners import reload_sharing

    if _list_function_offers(home):
        return
    if obstacle := _find_obstacle(home):
        hint(f"this machine can use your others, but cannot work for them: {obstacle}", False)
        return
    record_sharing(home, True, home.load_peer_id())
    reload_sharing(home)
    hint("this machine now runs work for your other ones; to end that: econode share off", False)


def serves_only_own(home: Home) -> bool:
    """Whether config.toml has offers, and all name only this node as their buyer."""
    from node.home.config_file import load_config

    offers = load_config(home.config_path).capability
    return {offer.buyers for offer in offers} == {(home.load_peer_id(),)}


def _was_shared_by_mine(home: Home) -> bool:
    from node.membership.machines.file import FILE

    return (home.path / FILE).exists() and serves_only_own(home)


def require_fitness(home: Home) -> None:
    """Raise Problem if this machine cannot be shared."""
    from node.problem import Problem

    if obstacle := _find_obstacle(home):
        detail = "this machine can buy, but cannot be shared"
        raise Problem("cannot-share", f"{detail}: {obstacle}", status=409)


def describe_sharing(home: Home) -> str:
    """Describe whose code config.toml lets this machine run, and how to change that."""
    from node.home.config_file import load_config
    from node.native.promise import PROGRAMS_ALLOWED

    shared = _list_function_offers(home)
    buyers = [buyer for offer in shared for buyer in offer.buyers or ()]
    config = load_config(home.config_path)
    if not (buyers and config.agent.enabled and config.sharing.functions):
        return "this machine is not shared; to run others' work: econode share on"
    if buyers == [home.load_peer_id()]:
        return (
            "this machine works only for your own; for others, too: econode share on --buyers all"
        )
    audience = _EVERYBODY if "all" in buyers else ", ".join(buyers)
    programs = f"; {PROGRAMS_ALLOWED}" if any(offer.programs for offer in shared) else ""
    return f"sharing is on, for {audience}{programs}; to end it: econode share off"


def _ask_about_programs(home: Home) -> None:
    """Ask whether functions may start programs, if the owner's offer lacks the key `programs`.

    The option --share does not count as consent to this. It may stand in a script that was written
    for an earlier release, in which functions could not start programs.
    """
    from node.home.config_edits import set_programs_if_unset
    from node.native.promise import TARGET

    if any(offer.programs is None for offer in _list_function_offers(home)):
        explain_question(_PROGRAMS_QUESTION)
        allowed = ask_before_start("Let functions start programs?", has_run=True)
        if allowed is not None:
            set_programs_if_unset(home.config_path, TARGET, allowed=allowed)


def _ask_about_commands(home: Home) -> None:
    """Ask an owner who began to share before there were commands."""
    from node.home.config_edits import set_key
    from node.home.config_file import load_config

    sharing = load_config(home.config_path).sharing
    if _list_function_offers(home) and sharing.functions and sharing.commands == "ask":
        explain_question(_COMMANDS_QUESTION)
        allowed = ask_before_start("Run others' commands?", has_run=True)
        if allowed is not None:
            set_key(home.config_path, "sharing", "commands", "on" if allowed else "off")


def _list_function_offers(home: Home) -> list[CapabilityConfig]:
    from node.home.config_file import load_config
    from node.native.promise import TARGET

    return [offer for offer in load_config(home.config_path).capability if offer.target == TARGET]


def _store_offer(home: Home, buyers: str | None) -> None:
    """Add the offer of functions to config.toml, or change whom an existing offer serves. Without
    `buyers`, a new offer serves everybody, but an existing one keeps its list of buyers.
    """
    from node.home.built_in import add_offers, list_new_offers
    from node.home.buyers import split_buyers
    from node.home.config_edits import set_buyers
    from node.native.promise import NAME, TARGET

    if not _list_function_offers(home):
        add_offers(home.config_path, list_new_offers(home.config_path, [NAME], buyers or "all"))
    elif buyers is not None:
        set_buyers(home.config_path, TARGET, split_buyers([buyers]))


def _find_obstacle(home: Home) -> str | None:
    from node.home.config_file import load_config
    from node.native.fitness import check_fitness
    from node.problem import Problem

    if not load_config(home.config_path).agent.enabled:
        return "its agent is turned off; set [agent] enabled = true in config.toml"
    try:
        check_fitness(home.path)
    except Problem as problem:
        return f"{problem.detail}; {problem.remedy}"
    return None


def _ask(home: Home) -> bool | None:
    """Ask whether to share this machine. None if the input ends without an answer."""
    explain_question(_QUESTION.format(network=make_printable(home.load_genesis().name)))
    return ask_yes("Share this machine?")
