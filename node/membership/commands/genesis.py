"""The commands `econode genesis new`, `add` and `show`, for the file that defines a new network."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.quantities import Unclear, read_whole
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_home,
    render_pairs,
    render_table,
    show,
)
from node.commands.reading import read_peer
from node.home.credits import FOUNDER_BOND, FOUNDER_FREE
from node.machine.clock import read_clock_ms

if TYPE_CHECKING:
    from node.home.folder import Home
    from protocols.genesis import Genesis

BOND_DEFAULT = FOUNDER_BOND
FREE_DEFAULT = FOUNDER_FREE
CREDITS_MAX = (1 << 63) - 1

app = make_app("""Create a network's genesis file.

The genesis file defines a new network: its name, its first members and its parameters.
""")

BondOption = Annotated[
    int,
    typer.Option(
        min=0,
        max=CREDITS_MAX,
        help="Bonded credits, which are burned if the member is caught cheating.",
    ),
]
FreeOption = Annotated[int, typer.Option(min=0, max=CREDITS_MAX, help="Credits free to spend.")]
AddressOption = Annotated[
    str | None,
    typer.Option(metavar="MULTIADDR", help="The address at which peers reach the member."),
]


@app.command("new")
def new(
    name: Annotated[str, typer.Argument(help="The network's name.")],
    bond: BondOption = BOND_DEFAULT,
    free: FreeOption = FREE_DEFAULT,
    address: AddressOption = None,
    add_account: Annotated[
        list[str] | None,
        typer.Option(
            metavar="PEERID=CREDITS", help="Fund an account that is not a member; repeatable."
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Create genesis.json, the file that defines a new network, with this node as first member.

    \b
    Example:
      econode genesis new village
    """
    node_home = open_home(home)
    node_home.check_initialised()
    with node_home.lock():
        genesis = found_network(node_home, name, bond, free, address, add_account or ())
    _show(genesis, node_home.genesis_path, json)


def found_network(
    home: Home,
    name: str,
    bond: int = BOND_DEFAULT,
    free: int = FREE_DEFAULT,
    address: str | None = None,
    accounts: Sequence[str] = (),
) -> Genesis:
    """Write a genesis whose only member is the home's node. The caller holds the home's lock."""
    from protocols.genesis import Genesis, Member
    from protocols.ledger.semantics import SUPPORTED

    if home.genesis_path.exists():
        raise _genesis_exists_problem(home.genesis_path)
    genesis = Genesis(
        name=name,
        created_ms=read_clock_ms(),
        members=(Member(*find_own_identity(home, address), bond, free),),
        accounts=tuple(map(_parse_account, accounts)),
        semantics=SUPPORTED,
    )
    home.write_genesis(_validate(genesis, home.genesis_path))
    return genesis


@app.command("add")
def add(
    peer: Annotated[
        str,
        typer.Argument(
            metavar="PEERID[@MULTIADDR]", help="The output of `econode id` on the member's machine."
        ),
    ],
    address: AddressOption = None,
    bond: BondOption = BOND_DEFAULT,
    free: FreeOption = FREE_DEFAULT,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Add a founding member to genesis.json (the network's definition) before the network starts.

    Send the file to all members afterwards: any change gives the network a different id.

    \b
    Example:
      econode genesis add 12D3KooW…@/ip4/192.0.2.7/tcp/4710
    """
    import msgspec

    from node.home.addresses import parse_identity
    from protocols.genesis import Member

    node_home = open_home(home)
    node_home.check_initialised()
    member = Member(*parse_identity(peer, address), bond, free)
    with node_home.lock():
        genesis = node_home.load_genesis()
        node_home.check_no_history()
        genesis = msgspec.structs.replace(genesis, members=(*genesis.members, member))
        node_home.write_genesis(_validate(genesis, node_home.genesis_path))
    _show(genesis, node_home.genesis_path, json)


@app.command("show")
def show_genesis(
    file: Annotated[
        Path | None,
        typer.Argument(help="A genesis.json; default: this home's.", show_default=False),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Validate a genesis file and show its contents.

    Shows the network id, the members, and f: the number of faulty members tolerated.

    \b
    Example:
      econode genesis show
      econode genesis show genesis.json
    """
    from node.home.folder import check_member_addresses, read_genesis

    if file is not None:
        genesis = read_genesis(file)
        check_member_addresses(genesis, file)
        _show(genesis, file, json)
        return
    node_home = open_home(home)
    node_home.check_initialised()
    _show(node_home.load_genesis(), node_home.genesis_path, json)


def _genesis_exists_problem(path: Path) -> Exception:
    from node.problem import Problem

    return Problem(
        "genesis-exists",
        "this home (the node's folder) already belongs to a network: it has a genesis file",
        where=str(path),
        remedy="see it with `econode genesis show`; before the first start you may remove the file",
        status=409,
    )


def find_own_identity(home: Any, address: str | None) -> tuple[str, str]:
    """This node's PeerId, and `address` or else the address at which peers can dial it."""
    from node.home.addresses import check_dialable, find_dialable, has_port_zero
    from node.home.config_file import load_config
    from node.problem import Problem

    network = load_config(home.config_path).network
    own_address = address or next(iter(network.announce), None) or find_dialable(network.listen[0])
    if has_port_zero(own_address):
        raise Problem(
            "invalid-address",
            "this node picks a random port at start, so peers could not reach it",
            where=f"{home.config_path}, [network] listen",
            remedy="set a fixed port in [network] listen, or give --address MULTIADDR",
        )
    return home.load_peer_id(), check_dialable(own_address, "--address")


def _parse_account(text: str) -> Any:
    from protocols.genesis import Allotment

    peer, equals, amount = text.partition("=")
    try:
        if not equals:
            raise Unclear(f"expected PEERID=CREDITS, got {text!r}")
        return Allotment(read_peer(peer), read_whole(amount))
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--add-account") from None


def _validate(genesis: Genesis, path: Path) -> Genesis:
    """Validate a genesis before it is written, by parsing it as every reader will.

    Raises Problem.
    """
    from node.problem import Problem
    from protocols.genesis import InvalidGenesis, dump_genesis, parse_genesis

    try:
        return parse_genesis(dump_genesis(genesis))
    except InvalidGenesis as error:
        raise Problem(
            "invalid-genesis",
            f"invalid genesis: {error}",
            where=str(path),
            remedy="nothing was written; correct the error and try again",
        ) from None


def _show(genesis: Genesis, path: Path, as_json: bool) -> None:
    import msgspec

    from protocols.pbft.committee import compute_faults, compute_quorum

    n = len(genesis.members)
    f = compute_faults(n)
    q = compute_quorum(n)
    summary = {
        "network": genesis.name,
        "network_id": genesis.compute_network_id().hex(),
        "n": n,
        "f": f,
        "q": q,
    }
    document = {
        **summary,
        "file": str(path),
        "members": msgspec.to_builtins(genesis.members),
        "accounts": msgspec.to_builtins(genesis.accounts),
        "parameters": msgspec.to_builtins(genesis.parameters),
    }

    def render() -> list[str]:
        rows = [
            (member.peer, member.address, member.bond, member.free) for member in genesis.members
        ]
        lines = [*render_pairs([*summary.items(), ("file", path)]), ""]
        lines += render_table(("member", "address", "bond", "free"), rows)
        if genesis.accounts:
            accounts = [(account.peer, account.free) for account in genesis.accounts]
            lines += ["", *render_table(("account", "free"), accounts)]
        return lines

    show(document, as_json, render)
    if f == 0:
        hint(
            f"n = {n}: f = 0, the committee survives no faulty member; "
            "from four members on it survives one",
            as_json,
        )
