"""Declares the local API's routes for invitations to join the network."""

from node.membership.invitations import schemas
from node.routes.route import Route

MAKE = Route(
    "POST",
    "/v1/invitations",
    schemas.Invitation,
    right="owner",
    repeat="adds",
    body=schemas.InvitationOrder,
)
SHOW = Route("GET", "/v1/invitations/{id}", schemas.InvitationLine, right="owner")
LIST = Route("GET", "/v1/invitations", schemas.Invitations, right="owner", problems=(409,))
TAKE_BACK = Route(
    "DELETE", "/v1/invitations/{id}", schemas.Invitation, right="owner", repeat="harmless"
)
