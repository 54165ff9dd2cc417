"""econode actor: deploy, call and manage replicated actors."""

import re
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    open_home,
    parse_duration,
    render_pairs,
    render_table,
    show,
)
from node.commands.naming import find_peer, get_noted_home, name_end
from node.commands.reading import (
    read_peer,
    read_peer_part,
    read_text,
)
from node.problem import Problem
from node.text.shell import repeat_command

if TYPE_CHECKING:
    from node.extras.actors.schemas import ActorDeployment

AMOUNT_MAX = (1 << 63) - 1
NOBODY = "nobody"

app = make_app("""Deploy and call replicated actors.

An actor is a named object whose methods handle one call at a time. Its state is copied to
several nodes, so it survives the loss of one.
""")


def _read_account(value: str) -> str:
    """Like `read_peer`, but leave the owner's names to the node: cells can hold such names, too."""
    from node.commands.accounts import list_candidates
    from node.extras.cells import routes as cell_routes
    from node.home.known_names import match_accounts
    from node.home.names import is_name
    from protocols.ledger.cells.rules import NAMES

    text = value.strip()
    if text in ("self", NOBODY) or find_peer(text) != text:
        return text
    if is_name(text):
        if not match_accounts(text, list_candidates(text)):
            return text
        with open_client(get_noted_home().path) as client:
            cells = client.call_pages(cell_routes.LIST, "cells").cells
            if any(cell.name == NAMES + text for cell in cells):
                return text
    return str(read_peer(value))


def _read_actor(value: str) -> str:
    actor, at, owner = read_text(value).rpartition("@")
    return f"{actor}@{_read_account(owner)}" if at and owner else value


ActorArgument = Annotated[
    str,
    typer.Argument(
        metavar="ACTOR", help="The actor: NAME, NAME/KEY or NAME@OWNER.", parser=_read_actor
    ),
]
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The deployment's name.")]
MethodArgument = Annotated[str, typer.Argument(metavar="METHOD", help="The method's name.")]
Words = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[ARGUMENT]...",
        help="The method's arguments: text, numbers or JSON.",
        parser=read_text,
    ),
]
TimeoutOption = Annotated[
    str, typer.Option(metavar="TIME", help="How long to keep trying, up to 50s.")
]
KeyOption = Annotated[
    str | None,
    typer.Option(
        metavar="WORD", help="Idempotency key: a repeated call with this key runs only once."
    ),
]
OwnerArgument = Annotated[
    str, typer.Argument(metavar="PEERID", help="The actors' owner.", parser=_read_account)
]


def _peers(flag: str, text: str) -> Any:
    return typer.Option(flag, metavar="PEERID", help=text, parser=_read_account)


@app.command("deploy")
def deploy(
    name: NameArgument,
    program: Annotated[
        str | None, typer.Argument(metavar="[PROGRAM]", help="FILE.py, FILE.py:Class or a URL.")
    ] = None,
    hosts: Annotated[list[str] | None, _peers("--host", "A host; repeatable. [self]")] = None,
    callers: Annotated[
        list[str] | None, _peers("--caller", "An account that may call; or `anyone`, or `nobody`.")
    ] = None,
    readers: Annotated[
        list[str] | None, _peers("--reader", "An account that may read state and logs.")
    ] = None,
    price: Annotated[
        int | None,
        typer.Option(
            min=0, max=AMOUNT_MAX, help="Price of one call for other accounts, in credits."
        ),
    ] = None,
    groups: Annotated[
        int | None,
        typer.Option(min=1, max=64, help="Number of shards; each can run on a different host. [1]"),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Deploy a program as actors (replicated stateful objects), or update its deployment.

    Options that you omit keep their values, and the actors keep their state. With three hosts, the
    actors survive the loss of one.

    \b
    Example:
      econode actor deploy shopping shopping.py
      econode actor deploy shopping --caller anyone --price 2
    """
    from node.extras.actors import routes
    from node.extras.actors.schemas import ActorOrder

    wanted = ActorOrder(
        name=name,
        hosts=tuple(hosts) if hosts else None,
        callers=_read_allowed(callers, "--caller"),
        readers=_read_allowed(readers, "--reader"),
        price=price,
        groups=groups,
        **_read_program(name, program),
    )
    with open_client(home) as client:
        done = client.call(routes.DEPLOY, wanted)
    show(done, json, lambda: _render(done))
    if len(done.hosts) < 3:
        hint(
            "the deployment stops if any host fails; with three hosts (--host) it survives the"
            " loss of one",
            json,
        )


def _read_allowed(names: list[str] | None, option: str) -> tuple[str, ...] | None:
    """The accounts that an option names; None if it is not given."""
    if not names:
        return None
    others = tuple(each for each in names if each != NOBODY)
    if others and NOBODY in names:
        detail = f"expected `{NOBODY}` alone, got also {others[0]!r}: leave out one of them"
        raise typer.BadParameter(detail, param_hint=option)
    return others


def _read_program(name: str, program: str | None) -> dict[str, Any]:
    from node.text import files
    from protocols.extras.actors.messages import VALUE_BYTES_MAX

    if ".py" in name:
        raise typer.BadParameter(
            "give the deployment's name first, then the file", param_hint="NAME"
        )
    if program is None or "://" in program:
        return {"url": program}
    named = re.fullmatch(r"(.+):(\w+)", program)
    path = Path(named[1] if named else program).expanduser()
    class_name = named[2] if named else ""
    try:
        source = files.read_text(path, VALUE_BYTES_MAX)
    except OSError as error:
        detail = f"the actor's program cannot be read: {error.strerror}"
        remedy = "give a Python file, or a URL"
        raise Problem("unreadable", detail, where=str(path), remedy=remedy) from None
    return {"source": source, "file": path.name, "class_name": class_name}


def _render(found: ActorDeployment) -> list[str]:
    holders = {group.holder for group in found.groups}
    pairs = [
        (found.state, f"{found.name}@{found.owner}"),
        ("methods", ", ".join(found.methods)),
        *(("host", host + ("  runs it" if host in holders else "")) for host in found.hosts),
        *(("caller", each) for each in found.callers),
        *(("reader", each) for each in found.readers),
        ("price", found.price),
    ]
    return render_pairs([pair for pair in pairs if pair[1]])


@app.command("list")
def list_actors(
    owner: Annotated[str | None, _peers("--owner", "List the deployments of another node.")] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List the deployed actors (replicated stateful programs) and where they run.

    \b
    Example:
      econode actor list
    """
    from node.extras.actors import routes

    with open_client(home) as client:
        found = client.call_pages(routes.LIST, "deployments", owner=owner)
        me = client.info.peer_id
    rows = [
        (
            each.name if each.owner == me else f"{each.name}@{each.owner}",
            each.state,
            name_end(group.holder) if group.holder else "?" * (each.state == "running"),
            " ".join(
                f"{name_end(host)}{' (away)' if group.holder and host not in group.copies else ''}"
                for host in each.hosts
            ),
            *((group.per_minute, group.backlog) if group.holder else (None, None)),
            each.price,
        )
        for each in found.deployments
        for group in each.groups
    ]
    head = ("actor", "state", "runs on", "hosts", "a minute", "backlog", "price")
    lines = render_table(head, rows) if rows else ["no actors"]
    show(found, json, lambda: [*lines, *(f"hosts for {each}" for each in found.hosts_for)])


@app.command("call")
def call(
    actor: ActorArgument,
    method: MethodArgument,
    words: Words = None,
    timeout: TimeoutOption = "30s",
    key: KeyOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Call a method of an actor (a replicated stateful program) and print the reply.

    Put -- before arguments that begin with a minus sign and are not numbers.

    \b
    Example:
      econode actor call shopping add milk 2
    """
    done = _deliver("call", (actor, method, words or []), timeout, key, home)
    text = done.reply if isinstance(done.reply, str) else dumps(done.reply, ensure_ascii=False)
    show(done, json, lambda: [] if done.reply is None else text.split("\n"))


@app.command("send")
def send(
    actor: ActorArgument,
    method: MethodArgument,
    words: Words = None,
    timeout: TimeoutOption = "30s",
    key: KeyOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Call a method of an actor (a replicated stateful program) without waiting for a reply.

    The method runs later, exactly once. A failure appears in the actor's log.

    \b
    Example:
      econode actor send shopping add bread
    """
    done = _deliver("send", (actor, method, words or []), timeout, key, home)
    show(done, json, lambda: ["the message is in the mailbox"])


def _deliver(
    verb: str, what: tuple[str, str, list[str]], timeout: str, key: str | None, home: Path | None
) -> Any:
    from secrets import token_hex

    from node.extras.actors import routes
    from node.extras.actors.schemas import CALL_S_MAX, ActorMessage

    seconds = parse_duration(timeout) / 1000
    key = key or token_hex(8)
    if seconds > CALL_S_MAX:
        raise typer.BadParameter(
            f"a call to an actor can wait at most {CALL_S_MAX}s", param_hint="--timeout"
        )
    route = {"call": routes.CALL, "send": routes.SEND}[verb]
    message = ActorMessage(*what, are_words=True, seconds=seconds)
    with open_client(home) as client:
        try:
            return client.post_once(route.path, route.response, message, key)
        except Problem as problem:
            if problem.status in (503, 504):
                again = repeat_command("--key", key)
                problem.remedy = (
                    f"the call may still complete. To retry safely within an hour: {again}"
                )
            raise


@app.command("show")
def show_actor(actor: ActorArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show the stored fields of an actor (a replicated stateful program).

    \b
    Example:
      econode actor show shopping
    """
    from node.extras.actors import routes
    from node.machine.local_time import tell_clock

    with open_client(home) as client:
        found = client.call(routes.READ, actor=actor)
    pairs = [
        ("runs on", f"{found.holder}, fence {found.fence}"),
        ("program", found.program[:8]),
        ("messages", f"{found.handled} handled, {found.mailbox} to read, {found.outbox} to send"),
        ("subscribers", found.subscribers),
        *(("timer", f"{name} at {tell_clock(due_ms)}") for name, due_ms in found.timers.items()),
        ("state", dumps(found.state, ensure_ascii=False)),
    ]
    show(found, json, lambda: render_pairs(pairs))


@app.command("logs")
def logs(actor: ActorArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show the printed output and the failures of an actor (a replicated stateful program).

    \b
    Example:
      econode actor logs shopping
    """
    from node.extras.actors import routes
    from node.machine.local_time import tell_day

    with open_client(home) as client:
        log = client.call(routes.READ, actor=actor).log
    lines = [f"{tell_day(line.time_ms)}  {line.text}" for line in log]
    show({"log": log}, json, lambda: lines or ["the actor has printed nothing"])


@app.command("move")
def move(
    actor: ActorArgument,
    to: Annotated[
        str | None,
        typer.Argument(
            metavar="[PEERID]", help="The host to move to. [the next host]", parser=read_peer_part
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Move an actor (a replicated stateful program) to another node that hosts a replica.

    Actors are replicated in groups, so the other actors of its group move too, and no call is lost.
    They stay there as long as that host is up.

    \b
    Example:
      econode actor move shopping
    """
    from node.commands.accounts import list_candidates
    from node.extras.actors import routes
    from node.extras.actors.schemas import ActorMove
    from node.home.known_names import resolve_recipient

    with open_client(home) as client:
        folder = open_home(home).path
        host = to and (resolve_recipient(folder, to, lambda: list_candidates(to)) or to)
        done = client.call(routes.MOVE, ActorMove(actor, host))
    show(done, json, lambda: [f"runs on {done.holder}, fence {done.fence}"])


@app.command("stop")
def stop(
    name: NameArgument,
    delete: Annotated[
        bool, typer.Option("--delete", help="Also delete the state of all its actors, permanently.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Stop a deployed program's actors (stateful objects); `deploy` starts them again.

    \b
    Example:
      econode actor stop shopping
    """
    from node.extras.actors import routes
    from node.extras.actors.schemas import ActorStop

    with open_client(home) as client:
        done = client.call(routes.STOP, ActorStop(name, delete))
    show(done, json, lambda: [f"{done.name} is {done.state}"])


@app.command("allow")
def allow(owner: OwnerArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Let another node run its actors (replicated stateful programs) on this machine.

    That node, and the other hosts that it names, can then run any code on this machine, as the user
    that runs this node. Allow only people to whom you would give a login.

    \b
    Example:
      econode actor allow 12D3KooW…
    """
    from node.extras.actors import routes
    from node.extras.actors.schemas import ActorConsent

    with open_client(home) as client:
        done = client.call(routes.CONSENT, ActorConsent(owner, True))
    show(done, json, lambda: [f"{done.owner} may run its code on this machine"])


@app.command("deny")
def deny(owner: OwnerArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Stop running another node's actors (replicated stateful programs) on this machine.

    \b
    Example:
      econode actor deny 12D3KooW…
    """
    from node.extras.actors import routes
    from node.extras.actors.schemas import ActorConsent

    with open_client(home) as client:
        done = client.call(routes.CONSENT, ActorConsent(owner, False))
    show(done, json, lambda: [f"actors of {done.owner} do not run here"])


@app.command("pay")
def pay(
    actor: ActorArgument,
    amount: Annotated[int, typer.Argument(min=1, max=AMOUNT_MAX, help="Credits.")],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Pay in advance for calls to an actor (a replicated object) that charges for them.

    The actor's owner receives the credits at once. Each of your calls deducts its price from the
    prepaid amount.

    \b
    Example:
      econode actor pay shopping@alice 100
    """
    from node.extras.actors import routes
    from node.extras.actors.schemas import ActorPayment

    with open_client(home) as client:
        done = client.call(routes.PAY, ActorPayment(actor, amount))
    show(done, json, lambda: [f"paid {amount} for calls of {actor}"])


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="actor")
