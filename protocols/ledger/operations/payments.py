"""The operations that pay several accounts at once."""

from typing import Annotated

import msgspec

from identity.schema import Key, Positive
from protocols.ledger.operations.body import Body

PAYMENTS_MAX = 256


class Payment(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """`amount` free credits for the account `to`."""

    to: Key
    amount: Positive


class PayAll(Body, frozen=True, tag="pay_all"):
    """Make all of the payments, or none."""

    payments: Annotated[tuple[Payment, ...], msgspec.Meta(min_length=1, max_length=PAYMENTS_MAX)]


class Transfers(Body, frozen=True, tag="transfers"):
    """Transfers under one signature, each with its own fee and fact. They are made in order until
    one is refused; those behind it are not tried."""

    payments: Annotated[tuple[Payment, ...], msgspec.Meta(min_length=1, max_length=PAYMENTS_MAX)]
