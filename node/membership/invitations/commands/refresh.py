"""econode join for a node that has joined already: only adds the invitation's addresses to the
node's contacts.

An invitation is a line of text with nodes' addresses, and credits for a newcomer. So it also serves
to tell a node that the others have moved. The home is the node's data directory.
"""

from identity.keys import compute_peer_id
from node.commands.admin.home import describe_home
from node.commands.common import hint, show
from node.home.contacts import KeptContact, add_contacts
from node.home.folder import Home
from node.machine.clock import read_clock_ms
from node.membership.invitations.commands.replying import prepare_reply, tell_reply
from node.problem import Problem
from node.text.shell import render_command
from protocols.membership.invitation import Invitation


def refresh_addresses(home: Home, invitation: Invitation, has_options: bool, as_json: bool) -> bool:
    """Add the invitation's addresses to the node's contacts, and tell the user. Raises Problem.

    The invitation's credits are not claimed. So this works offline, and any number of nodes can use
    the same invitation. Returns False if a reply may be needed, but could not be made.
    """
    contacts = add_addresses(home, invitation)
    if not contacts:
        raise Problem(
            "already-joined",
            "this home has joined already, and the invitation names no other node than its own",
            where=str(home.path),
            remedy="send the line to the newcomer; to join from this machine, give another folder"
            " with --home",
            status=409,
        )
    addresses = [f"{compute_peer_id(contact.peer)}@{contact.address}" for contact in contacts]
    document = describe_home(home)
    does_run = is_running(home)
    heading = (
        f"this home belongs to network {document['network']} already; it now knows the addresses"
    )
    is_done = True
    try:
        reply = prepare_reply(home, invitation, may_ask=False)  # this node may have moved
    except Problem as obstacle:
        reply = None
        is_done = False
        hint(f"note: {obstacle.detail}. If no connection follows, {obstacle.remedy}", as_json)
    document |= {"contacts": addresses, "running": does_run, "reply": reply}
    show(document, as_json, lambda: [heading, *(f"  {address}" for address in addresses)])
    hint(
        "no credits were claimed: any that the invitation holds stay there for a newcomer, and"
        " return to the inviter when it expires",
        as_json,
    )
    if has_options:
        hint("note: the options for a new home were ignored; this one keeps its settings", False)
    if reply and not as_json:
        tell_reply(reply)
    if does_run:
        hint("the running node tries them within seconds; see `econode peers`", as_json)
    else:
        hint(f"next: {render_command('up', home=home.path)}", as_json)
    return is_done


def add_addresses(home: Home, invitation: Invitation) -> list[KeptContact]:
    """Store the addresses of the invitation's other nodes, and return them. Raises Problem."""
    home.check_key_kept()
    me = home.load_public_key()
    now_ms = read_clock_ms()
    contacts = [
        KeptContact(contact.peer, contact.address, now_ms)
        for contact in invitation.contacts
        if contact.peer != me
    ]
    add_contacts(home.path, contacts)
    return contacts


def is_running(home: Home) -> bool:
    try:
        with home.lock():
            return False
    except Problem as problem:
        if problem.type != "home-in-use":
            raise
        return True
