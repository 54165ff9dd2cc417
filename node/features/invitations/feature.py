"""Declares the feature `invitations` to the node."""

from node.feature import Feature
from node.features.invitations.book import InvitationBook
from node.features.invitations.handlers import InvitationHandlers

FEATURE = Feature(
    handlers=InvitationHandlers, per_node=(InvitationBook,), files={"invitations.json": 1 << 20}
)
