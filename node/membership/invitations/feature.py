"""Registers the API handlers, the background service and the file with which a node invites
newcomers to its network."""

from node.feature import Feature
from node.membership.invitations import joined_lines
from node.membership.invitations.book import InvitationBook
from node.membership.invitations.handlers import InvitationHandlers

FEATURE = Feature(
    handlers=InvitationHandlers,
    per_node=(InvitationBook,),
    files={
        "invitations.json": 1 << 20,
        "share.asked": 1 << 10,
        "up.invitation": 1 << 10,
        joined_lines.FILE: joined_lines.FILE_BYTES_MAX,
    },
    on_cut={
        "invitations.json": InvitationBook,
        "share.asked": "holds a choice of the owner",
        "up.invitation": "holds only an id in invitations.json",
        joined_lines.FILE: "holds only what the owner has typed",
    },
)
