"""Log records of changes to a committee's parameters, and of recurring payments.

A committee is a group of nodes, its members, that keeps a ledger. An amendment takes effect in the
next epoch (period of fixed members and rules) once a quorum consents. An allowance is a recurring
payment, from an account or from the treasury, which holds the collected fees.
"""

from typing import Annotated

import msgspec

from crdt.moves import Fact
from identity.schema import Amount, Digest, Key, Name, TimeMs

CHANGES_MAX = 16
PERIOD_MS_MIN = 3_600_000
PERIOD_MS_MAX = 366 * 86_400_000


class NewValue(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One parameter of the network, with the value that members want it to have."""

    name: Name
    value: Amount


class AllowanceTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A recurring payment to the account `to`, every `every_ms`. Each payment is the share
    `share_ppm` of the payer's free credits above `keep`, but at most `amount`. An `amount` of 0
    ends the payments.
    """

    to: Key
    amount: Amount
    every_ms: Annotated[int, msgspec.Meta(ge=PERIOD_MS_MIN, le=PERIOD_MS_MAX)]
    keep: Amount
    share_ppm: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)]


class Amendment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A set of changes on which the members vote as a whole: new parameter values, sorted by name,
    and allowances from the treasury, sorted by account.
    """

    values: Annotated[tuple[NewValue, ...], msgspec.Meta(max_length=CHANGES_MAX)]
    allowances: Annotated[tuple[AllowanceTerms, ...], msgspec.Meta(max_length=CHANGES_MAX)]


class AmendmentConsented(Fact, frozen=True, tag="amendment_consented"):
    """Records that a member consents to an amendment until the time `until_ms`. A time of 0
    withdraws its consent.
    """

    account: Key
    id: Digest
    amendment: Amendment
    until_ms: TimeMs


class RulesAmended(Fact, frozen=True, tag="rules_amended"):
    """Records that a quorum of members has changed the rules, from the next epoch on."""

    id: Digest
    amendment: Amendment


class AllowanceSet(Fact, frozen=True, tag="allowance_set"):
    """Records that a recurring payment of an account began, changed or ended."""

    account: Key
    terms: AllowanceTerms


class AllowancePaid(Fact, frozen=True, tag="allowance_paid"):
    """Records one recurring payment. Without an `account` it came from the treasury."""

    account: Key | None
    to: Key
    amount: Amount
