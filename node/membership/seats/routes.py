"""The route of the local API that admits or refuses an applicant for the committee."""

from node.membership.seats.schemas import Admission
from node.routes.route import Route

ADMIT = Route(
    "POST",
    "/v1/members/admissions",
    Admission,
    right="owner",
    repeat="harmless",
    body=Admission,
    light="refused",
)
