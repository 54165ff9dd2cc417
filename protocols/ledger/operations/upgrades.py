"""Operations by which members switch to a newer version of the rules (`members/upgrades.py`)."""

from crdt.facts.upgrades import Program, Semantics
from protocols.ledger.operations.body import Body


class AnnounceSemantics(Body, frozen=True, tag="announce_semantics"):
    """The signer, a member, runs a program that executes every version of the rules up to
    `semantics`. `program` names its release. This replaces the signer's former announcement."""

    semantics: Semantics
    program: Program


class ConsentUpgrade(Body, frozen=True, tag="consent_upgrade"):
    """The signer, a member, consents to switching to version `semantics` of the rules, and to no
    other version any more. The first consent to a version proposes it."""

    semantics: Semantics
