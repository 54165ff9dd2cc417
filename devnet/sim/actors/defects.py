"""Bugs that can be injected into the code that hosts actors. The simulator must find each.

An actor is an object with a state and a mailbox, replicated on several hosts. One host, the holder,
runs it under a fence (a fencing token); a letter is a message from one actor to another. Each bug
has a name, a description, and edits: (function, old source text, new source text).
"""

from devnet.sim.defects.patch import make

_REPLICA = "protocols.extras.actors.replica:ActorReplica."
_HOLDER = "protocols.extras.actors.holder:Holder."
_ENOUGH = "protocols.extras.actors.holder:is_enough"
_MAILROOM = "protocols.extras.actors.mailroom:Mailroom."

DEFECTS = (
    make(
        "no_fence",
        "a host follows a lower fence than it promised",
        (_REPLICA + "_admit", "fence < standing.promised", "False"),
    ),
    make(
        "answers_before_copied",
        "a call is answered before a majority has its effect",
        (_MAILROOM + "_settle", "self.confirm(", "self.answer("),
    ),
    make(
        "stored_before_synced",
        "a host says that it has an entry before that is on its disk",
        (_REPLICA + "on_propose", "step.vows", "step.sends"),
    ),
    make(
        "serves_own_copy",
        "a new holder goes on from its own copy, whatever others accepted",
        (_HOLDER + "_take_over", "found and index > 1", "False"),
    ),
    make(
        "oldest_entry",
        "a new holder finishes the entry with the lowest fence",
        (_HOLDER + "_take_over", "max(found", "min(found"),
    ),
    make(
        "lost_disk_votes",
        "a host that lost its disk counts as any other",
        (_ENOUGH, " if each.has_vote", ""),
    ),
    make(
        "half_is_majority",
        "half of the hosts are enough",
        ("protocols.extras.actors.holder:is_majority", "> len(hosts)", ">= len(hosts)"),
    ),
    make(
        "applies_any_entry",
        "a host takes what it accepted under an older fence as decided",
        (_REPLICA + "_follow", " and accepted.fence == fence", ""),
    ),
    make(
        "first_page_is_all",
        "a copy ends with its first page",
        (_REPLICA + "on_page", "page.until == page.head.index", "True"),
    ),
    make(
        "no_receipt",
        "a call that comes again runs again",
        (_MAILROOM + "take", "receipt.number >= call.number", "False"),
    ),
    make(
        "reads_alone",
        "a holder answers a read without asking whether it still is the holder",
        (
            "protocols.extras.actors.group:HostedGroup._on_call",
            'confirm(peer, call, "done", mailroom.read',
            'answer(peer, call, "done", mailroom.read',
        ),
    ),
    make(
        "sends_before_decided",
        "a letter leaves before the effect that wrote it is decided",
        (_MAILROOM + "_deliver", "letter.number > actor.sendable", "False"),
    ),
    make(
        "joins_by_old_list",
        "a host counts as joined while it may still delete its copy",
        (_HOLDER + "list_present", " and said.hosts_version >= version", ""),
    ),
    make(
        "mail_wakes_nobody",
        "a new holder does not look for mail",
        (_MAILROOM + "_save", "due_ms = 1", "pass"),
    ),
)
