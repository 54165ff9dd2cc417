"""The request and response of the route that admits or refuses an applicant for the committee."""

from node.schemas.answer import Answer


class Admission(Answer, frozen=True, forbid_unknown_fields=True):
    """The owner's decision on whether `applicant` may take a seat in the committee."""

    applicant: str
    admitted: bool = True
