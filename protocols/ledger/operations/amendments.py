"""Operations that change a committee's parameters, and that set recurring payments."""

from crdt.facts.amendments import AllowanceTerms, Amendment
from protocols.ledger.operations.body import Body


class ConsentAmendment(Body, frozen=True, tag="consent_amendment"):
    """As a member, consent to a change, or withdraw that. The first consent proposes it."""

    amendment: Amendment
    consents: bool


class SetAllowance(Body, frozen=True, tag="set_allowance"):
    """Begin, change or end the signer's recurring payment to an account."""

    terms: AllowanceTerms
