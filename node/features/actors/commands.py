"""econode actor: deploy programs that live on several machines, call them, and look after them."""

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
    parse_duration,
    render_pairs,
    render_table,
    show,
)
from node.commands.reading import read_peer, read_peer_part, read_text, resolve_peer
from node.problem import Problem
from node.text.shell import repeat_command

if TYPE_CHECKING:
    from node.features.actors.schemas import ActorDeployment

AMOUNT_MAX = (1 << 63) - 1
NOBODY = "nobody"

app = make_app("Programs that outlive their machine.")

ActorArgument = Annotated[
    str, typer.Argument(metavar="ACTOR", help="NAME, NAME/KEY, NAME@OWNER.", parser=read_text)
]
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The deployment.")]
MethodArgument = Annotated[str, typer.Argument(metavar="METHOD", help="Its name.")]
Words = Annotated[
    list[str] | None,
    typer.Argument(metavar="[ARGUMENT]...", help="Text, numbers or JSON.", parser=read_text),
]
TimeoutOption = Annotated[str, typer.Option(metavar="TIME", help="How long to try, up to 50s.")]
KeyOption = Annotated[
    str | None, typer.Option(metavar="WORD", help="With the same word it is not done twice.")
]
OwnerArgument = Annotated[
    str, typer.Argument(metavar="PEERID", help="The actors' owner.", parser=read_peer)
]


def _peers(flag: str, text: str) -> Any:
    return typer.Option(flag, metavar="PEERID", help=text, parser=read_peer)


@app.command("deploy")
def deploy(
    name: NameArgument,
    program: Annotated[
        str | None, typer.Argument(metavar="[PROGRAM]", help="FILE.py, FILE.py:Class or a URL.")
    ] = None,
    hosts: Annotated[list[str] | None, _peers("--host", "Once for each host. [self]")] = None,
    callers: Annotated[list[str] | None, _peers("--caller", "Or anyone, or nobody.")] = None,
    readers: Annotated[list[str] | None, _peers("--reader", "Sees state and log.")] = None,
    price: Annotated[
        int | None, typer.Option(min=0, max=AMOUNT_MAX, help="Credits that a call costs others.")
    ] = None,
    groups: Annotated[
        int | None, typer.Option(min=1, max=64, help="Parts that can run on different hosts. [1]")
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Deploy actors, or change them.

    What you leave out stays as it is, and so does the actors' state. With three hosts they survive
    the loss of one.

    \b
    Example:
      econode actor deploy shopping shopping.py
      econode actor deploy shopping --caller anyone --price 2
    """
    from node.features.actors.schemas import ActorOrder

    wanted = ActorOrder(
        name=name,
        hosts=tuple(hosts) if hosts else None,
        callers=tuple(each for each in callers if each != NOBODY) if callers else None,
        readers=tuple(each for each in readers if each != NOBODY) if readers else None,
        price=price,
        groups=groups,
        **_read_program(name, program),
    )
    with open_client(home) as client:
        done = client.actors.deploy(wanted)
    show(done, json, lambda: _render(done))
    if len(done.hosts) < 3:
        hint("it needs each of its hosts: with three (--host) it survives the loss of one", json)


def _read_program(name: str, program: str | None) -> dict[str, Any]:
    from node.text import files
    from protocols.actors.messages import VALUE_BYTES_MAX

    if ".py" in name:
        raise typer.BadParameter("first comes a name, then the file", param_hint="NAME")
    if program is None or "://" in program:
        return {"url": program}
    named = re.fullmatch(r"(.+):(\w+)", program)
    path, class_name = Path(named[1] if named else program).expanduser(), named[2] if named else ""
    try:
        source = files.read_text(path, VALUE_BYTES_MAX)
    except OSError as error:
        detail, remedy = f"it cannot be read: {error.strerror}", "give a Python file, or a URL"
        raise Problem("unreadable", detail, where=str(path), remedy=remedy) from None
    return {"source": source, "file": path.name, "class_name": class_name}


def _render(found: "ActorDeployment") -> list[str]:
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
    owner: Annotated[str | None, _peers("--owner", "Those of another node.")] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show deployments and where they run.

    \b
    Example:
      econode actor list
    """
    with open_client(home) as client:
        found, me = client.actors.list(owner), client.info.peer_id
    rows = [
        (
            each.name if each.owner == me else f"{each.name}@{each.owner}",
            each.state,
            f"…{group.holder[-8:]}" if group.holder else "?" * (each.state == "running"),
            " ".join(
                f"…{host[-8:]}{' (away)' if group.holder and host not in group.copies else ''}"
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
    """Run a method and print its reply.

    Put -- before arguments that begin with a minus and are no numbers.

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
    """Put a message into an actor's mailbox.

    It runs later, once. If it fails, the actor's log says so.

    \b
    Example:
      econode actor send shopping add bread
    """
    done = _deliver("send", (actor, method, words or []), timeout, key, home)
    show(done, json, lambda: ["it is in the mailbox"])


def _deliver(
    verb: str, what: tuple[str, str, list[str]], timeout: str, key: str | None, home: Path | None
) -> Any:
    from secrets import token_hex

    from node.features.actors.schemas import CALL_S_MAX, ActorMessage

    seconds, key = parse_duration(timeout) / 1000, key or token_hex(8)
    if seconds > CALL_S_MAX:
        raise typer.BadParameter(f"at most {CALL_S_MAX}s", param_hint="--timeout")
    message = ActorMessage(*what, are_words=True, seconds=seconds)
    with open_client(home) as client:
        try:
            return client.actors.deliver(verb, message, key)
        except Problem as problem:
            if problem.status in (503, 504):
                again = repeat_command("--key", key)
                problem.remedy = f"it may be done yet. For an hour this does it once: {again}"
            raise


@app.command("show")
def show_actor(actor: ActorArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show an actor's state.

    \b
    Example:
      econode actor show shopping
    """
    from node.machine.local_time import tell_clock

    with open_client(home) as client:
        found = client.actors.read(actor)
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
    """Show what an actor printed, and failures.

    \b
    Example:
      econode actor logs shopping
    """
    from node.machine.local_time import tell_day

    with open_client(home) as client:
        log = client.actors.read(actor).log
    lines = [f"{tell_day(line.time_ms)}  {line.text}" for line in log]
    show({"log": log}, json, lambda: lines or ["it has printed nothing"])


@app.command("move")
def move(
    actor: ActorArgument,
    to: Annotated[
        str | None,
        typer.Argument(metavar="[PEERID]", help="A host. [the next]", parser=read_peer_part),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Have another host run an actor.

    Its group moves with it, and no call is lost. It stays there while that host lives.

    \b
    Example:
      econode actor move shopping
    """
    with open_client(home) as client:
        done = client.actors.move(actor, to and resolve_peer(client, to))
    show(done, json, lambda: [f"runs on {done.holder}, fence {done.fence}"])


@app.command("stop")
def stop(
    name: NameArgument,
    delete: Annotated[
        bool, typer.Option("--delete", help="Delete the state of all its actors, for good.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Stop a deployment; `deploy` starts it again.

    \b
    Example:
      econode actor stop shopping
    """
    with open_client(home) as client:
        done = client.actors.stop(name, delete)
    show(done, json, lambda: [f"{done.name} is {done.state}"])


@app.command("allow")
def allow(owner: OwnerArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Host the actors of another node.

    That node, and the other hosts that it names, can then run any code here, as the user of this
    node. Allow only those whom you would give a login.

    \b
    Example:
      econode actor allow 12D3KooW…
    """
    with open_client(home) as client:
        done = client.actors.consent(owner)
    show(done, json, lambda: [f"{done.owner} may run its code on this machine"])


@app.command("deny")
def deny(owner: OwnerArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Host another node's actors no longer.

    \b
    Example:
      econode actor deny 12D3KooW…
    """
    with open_client(home) as client:
        done = client.actors.consent(owner, False)
    show(done, json, lambda: [f"actors of {done.owner} do not run here"])


@app.command("pay")
def pay(
    actor: ActorArgument,
    amount: Annotated[int, typer.Argument(min=1, max=AMOUNT_MAX, help="Credits.")],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Pay in advance for calls of an actor.

    Its owner has the credits at once. Each of your calls uses up its price.

    \b
    Example:
      econode actor pay shopping@alice 100
    """
    with open_client(home) as client:
        done = client.actors.pay(actor, amount)
    show(done, json, lambda: [f"paid {amount} for calls of {actor}"])


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="actor")
