"""The ratings that buyers publish in their own logs, and what another buyer believes of them.

Nobody can verify a report. So praise never raises a seller above a newcomer: it only contradicts
complaints. And all keys of one owner, a *family*, have one voice together.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Annotated

import msgspec

from crdt.direct_reputation import HALF_LIFE_MS, share_voices
from crdt.directory import DataAddress
from crdt.reputation import PPM
from identity import schema
from identity.errors import InvalidSchema
from identity.schema import Key, Name, TimeMs
from protocols.agents.ranking.records import RATINGS_MAX, AnswerCounts

REPORTS_ADDRESS = DataAddress("econode", "ratings")
"""The namespace and the key of a buyer's reports. Release 0.7.0 replicates them unread."""
REPORTS_MAX = 128
REPORTS_BYTES_MAX = 48 * 1024
_Count = Annotated[int, msgspec.Meta(ge=0, le=RATINGS_MAX)]


class Report(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A buyer's counts of a seller's answers to one capability, since the seller's last change."""

    capability: Name
    seller: Key
    rated_ms: TimeMs
    right: _Count
    wrong: _Count

    def decay(self, now_ms: int) -> AnswerCounts:
        """The counts, halved for each HALF_LIFE_MS since the last rating."""
        halvings = abs(now_ms - self.rated_ms) // HALF_LIFE_MS  # a false date buys no time
        return AnswerCounts(self.right >> halvings, self.wrong >> halvings)


class Reports(msgspec.Struct, frozen=True):
    """A buyer's latest reports, one for each seller and capability."""

    reports: Annotated[tuple[Report, ...], msgspec.Meta(max_length=REPORTS_MAX)]


def decode_reports(data: bytes) -> Reports:
    """Decode a buyer's published reports. Raises InvalidBytes."""
    published = schema.decode(data, Reports, size_max=REPORTS_BYTES_MAX)
    subjects = {(report.capability, report.seller) for report in published.reports}
    if len(subjects) != len(published.reports):
        raise InvalidSchema(f"expected {len(published.reports)} subjects, got {len(subjects)}")
    return published


@dataclass(frozen=True)
class Hearsay:
    """The other buyers' reports on one capability.

    `reports` has each seller's counts by their author, and `credits` has each author's credits.
    The word of a `trusted` author needs no second witness. `find_family` gives the account that
    stands for all keys of an owner.
    """

    reports: Mapping[bytes, Mapping[bytes, AnswerCounts]]
    credits: Mapping[bytes, int]
    trusted: Collection[bytes]
    find_family: Callable[[bytes], bytes]

    @cached_property
    def keys_by_family(self) -> Mapping[bytes, list[bytes]]:
        """The keys that the reports are about. Anybody can invent many, so they are sorted once."""
        keys = defaultdict[bytes, list[bytes]](list)
        for key in self.reports:
            keys[self.find_family(key)].append(key)
        return dict(keys)

    def weigh(self, seller: bytes, rivals: Collection[bytes], *, can_test: bool) -> AnswerCounts:
        """The report on `seller` that most witnesses bear out; empty if there is none.

        The families of the `rivals`, who sell the same capability, are no witnesses. A buyer that
        `can_test` a complaint by a trial heeds one witness. Any other needs two, or a trusted one.
        """
        if not (by_author := self.reports.get(seller)):
            return AnswerCounts()
        interested = {self.find_family(key) for key in (seller, *rivals)}
        credits = Counter[bytes]()
        for author, amount in self.credits.items():
            credits[self.find_family(author)] += amount
        voices = share_voices(credits)
        families = defaultdict[bytes, list[bytes]](list)
        for author, counts in by_author.items():
            if counts.total and (family := self.find_family(author)) not in interested:
                families[family].append(author)
        speakers = {max(keys, key=self.credits.__getitem__): x for x, keys in families.items()}
        total = sum(voices[family] for family in families)
        agreeing = 0
        is_trusted = False
        for author in sorted(speakers, key=lambda key: (by_author[key].generous_ppm, key)):
            agreeing += voices[speakers[author]]
            is_trusted |= author in self.trusted
            if can_test:
                is_believed = 2 * agreeing >= max(total, PPM)
            else:
                is_believed = 2 * agreeing > total and (is_trusted or agreeing >= 2 * PPM)
            if is_believed:
                return by_author[author]
        return AnswerCounts()
