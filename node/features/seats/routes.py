"""The route of the local API that admits an applicant."""

from node.features.seats.schemas import Admission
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
