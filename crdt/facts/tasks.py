"""The settings that a buyer chooses for a task, and log records of its progress, checks and
payment.

They cover heartbeats, results that members hold, panels of judges, the buyer's acceptance,
cancellations and bonus pools. Below, the `requester` is the buyer, the `executor` the seller, and a
`verifier` a checker. An agent is a node that sells or checks work.

A capability is a kind of task, and a pack is a task with many inputs (items). The committee is the
group of nodes (members) that keeps the log; at most f of them are dishonest. Its rules have
numbered versions. A field that is "left out" is not encoded, so that older programs can still read
the record.
"""

from typing import Annotated, Literal

import msgspec

from crdt.facts.resources import Avoided, Needs
from crdt.facts.votes import AnswerForm, VoteTerms
from crdt.moves import Fact
from crdt.subjects import Round as Round
from crdt.subjects import RoundFact
from econode.formats.file_list import FILES_MAX
from econode.formats.pack_format import PACK_ITEMS_MAX
from identity.schema import Amount, Digest, Key, Name, Positive, TimeMs

PANEL_MAX = 15
SCORE_MAX = 100
SLOTS_MAX = 64
PPM = 1_000_000

Ppm = Annotated[int, msgspec.Meta(ge=0, le=PPM)]
Score = Annotated[int, msgspec.Meta(ge=0, le=SCORE_MAX)]
Slots = Annotated[int, msgspec.Meta(ge=1, le=SLOTS_MAX)]
"""How many runs of one capability a seller holds at once, checks included."""
Items = Annotated[int, msgspec.Meta(ge=2, le=PACK_ITEMS_MAX)]
"""How many inputs a pack holds."""
Verification = Literal["exact", "judged", "accepted", "votes"]
"""exact: checkers compute it again and must get the same bytes. judged: a paid panel scores the
output. accepted: the buyer says what it is worth, and pays in full if it does not respond. votes:
several sellers answer, and the majority counts.
"""
Mechanism = Literal["vickrey", "first_price"]
SpotChecks = Literal["spot", "spot_by_workers", "spot_within_tolerance", "all_within_tolerance"]
"""The kinds of spot checks.

- `spot`: members of the committee run a sample of the task's items again.
- `spot_by_workers`: other sellers with a bond do so instead; their results get nobody fined.
- `spot_within_tolerance`, `all_within_tolerance`: checkers run a sample or all items, and compare
  the results within a tolerance; nobody is fined.
"""
TOLERANCE_ONE = 10**15
Tolerance = Annotated[int, msgspec.Meta(ge=0, le=TOLERANCE_ONE)]
"""By how much the numbers in two results may differ, relative to their size, in units of 10^-15."""
CheckMethod = Verification | Literal["tolerance"]
"""How results are checked: a `Verification`, or "tolerance" for comparison within a tolerance. A
seller can take a task only if its offer has the same method as the task.
"""


class FileRef(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A file that a task reads: the Merkle root over its chunks, and its size in bytes."""

    root: Digest
    size: Amount


FileRefs = Annotated[tuple[FileRef, ...], msgspec.Meta(min_length=1, max_length=FILES_MAX)]


class Meter(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The most that a task pays for a run that takes longer than the task's stated run time.

    The escrow holds `price_max` credits for the executor and `fee_max` for each checker, if those
    are above the budget and the check fee. `rate_max` and `check_rate_max` are the highest prices
    of a second for the executor and for a checker, in millionths of a credit. None sets no limit.
    """

    price_max: Amount
    fee_max: Amount
    rate_max: Positive | None
    check_rate_max: Positive | None


class TaskTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The settings that a buyer chooses for a task, such as time limits and how the result is
    checked.

    Durations are milliseconds on the committee's shared clock, not on any one node's. A duration of
    0 selects the network's default.

    - `verification`: must be the one that agents offer the capability with. `or_judged`: if too few
      members could verify an `exact` task, it runs as `judged` instead of being refused.
    - `lease_ms`: the time that the executor has for its run, and then each verifier. `grace_ms`:
      how late a result may be; it is then graded poor, and paid in part. From version 5 of the
      rules on, a lease of 0 lasts until the task's deadline.
    - `heartbeat_ms`: the executor must send a heartbeat at least this often; with 0 it need not.
      From version 5 on, every node that runs the task must, and 0 means the network's
      `work_phase_ms`.
    - `accept_ms`: the time that the requester has to accept or reject an unchecked result
      (verification `accepted`).
    - `panel`: number of judges (`judged`). `audit_ppm`: the chance that an `exact` result is
      verified at all. If it is below 100 %, the executor's bond must be large enough that lying
      does not pay.
    - `mechanism`: whether the auction's winner is paid the second-best price, or its own bid. The
      latter is safer if the seller and the committee might collude.
    - `bonus_ppm`: the bonus of an excellent result as a share of the price; None: the network's.
    - `sealed`: the input is encrypted, and the requester gives the key to each agent that must read
      it; see `KeyGiven`. Left out otherwise.
    - `votes`: the settings of the vote, if the verification is `votes`; left out otherwise.
    - `check_fee`: credits for each verifier or judge, from version 5 of the rules on; if it is left
      out, the fee is a share of the budget that the network sets.
    - `items`: the number of inputs, if the task is a pack; from version 5 on; left out otherwise.
      Budget and check fee are those of the whole pack.
    - `checks`: verifiers of an `exact` task run only a sample of its items, and each gets the share
      of the check fee for its runs; from version 5 on. Left out, they run all. The requester only
      asks for spot checks; the committee chooses their kind, according to which agents offer the
      capability.
    - `tolerance`: verifiers run the task again and compare results within it, and nobody is fined;
      from version 5 on. `verification` is `exact`, or `judged` for a capability with a tolerance.
    - `files`: the files that the input may name, from version 5 on; left out if there are none.
    - `needs`: what a machine must have to run or check the task. `avoid`: accounts that do neither.
      Both are from version 5 on, and left out otherwise.
    - `run_us`: the run time that the requester expects for one input. Agents that charge by time
      are paid for this time, but it is no limit on the run. From version 6 on, and left out
      otherwise. From version 7 on, bids and the check fee are for this time, and agents are paid
      for the time that they used.
    - `meter`: how far the payment for a longer run may exceed the budget and the check fee; from
      version 7 on. If it is left out, the payment exceeds neither.
    """

    verification: Verification = "exact"
    or_judged: bool = False
    lease_ms: Amount = 0
    grace_ms: Amount = 0
    heartbeat_ms: Amount = 0
    accept_ms: Amount = 0
    panel: Annotated[int, msgspec.Meta(ge=1, le=PANEL_MAX)] = 3
    audit_ppm: Annotated[int, msgspec.Meta(ge=1, le=PPM)] = PPM
    mechanism: Mechanism = "vickrey"
    bonus_ppm: Ppm | None = None
    sealed: Literal[True] | msgspec.UnsetType = msgspec.UNSET
    votes: VoteTerms | msgspec.UnsetType = msgspec.UNSET
    check_fee: Amount | msgspec.UnsetType = msgspec.UNSET
    items: Items | msgspec.UnsetType = msgspec.UNSET
    checks: SpotChecks | msgspec.UnsetType = msgspec.UNSET
    tolerance: Tolerance | msgspec.UnsetType = msgspec.UNSET
    files: FileRefs | msgspec.UnsetType = msgspec.UNSET
    needs: Needs | msgspec.UnsetType = msgspec.UNSET
    avoid: Avoided | msgspec.UnsetType = msgspec.UNSET
    run_us: Positive | msgspec.UnsetType = msgspec.UNSET
    meter: Meter | msgspec.UnsetType = msgspec.UNSET

    @property
    def way(self) -> CheckMethod:
        """The method of checking that an offer must have in order to take the task."""
        needs_tolerance_offer = (
            self.tolerance is not msgspec.UNSET and self.verification == "judged"
        )
        return "tolerance" if needs_tolerance_offer else self.verification


class PackRoot(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Sums up the result of a pack, which is a task with many inputs (items): the Merkle root over
    the items' results, and how many items were left out because the machine gave no result.

    If any items were rejected or left out, `gaps` is a digest of which ones, and why.
    """

    root: Digest
    left_out: Annotated[int, msgspec.Meta(ge=0, le=PACK_ITEMS_MAX)]
    gaps: Digest | msgspec.UnsetType = msgspec.UNSET


class OfferedCapability(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One kind of task that an agent offers to run (a capability): its id, its readable name, and
    how its results are checked.

    If results are voted on, `answers` gives their form. `packs`: the agent runs packs, which are
    tasks with many inputs; from version 5 of the rules on. With a `tolerance` the offer is only for
    tasks that name one, and this is their default; from version 5 on, too. `files` marks a command
    that takes its input as a file; also from version 5 on. `second_price` is the agent's price for
    each second of the run time that a task states, in millionths of a credit. It replaces `base`
    and `per_second` of the agent's `OfferedQuote`, from version 6 on.
    """

    id: Digest
    name: Name
    version: Name
    verification: Verification = "exact"
    answers: AnswerForm | msgspec.UnsetType = msgspec.UNSET
    packs: Literal[True] | msgspec.UnsetType = msgspec.UNSET
    files: Literal[True] | msgspec.UnsetType = msgspec.UNSET
    tolerance: Tolerance | msgspec.UnsetType = msgspec.UNSET
    second_price: Positive | msgspec.UnsetType = msgspec.UNSET

    @property
    def way(self) -> CheckMethod:
        """The method by which this offer's results are checked."""
        if self.tolerance is msgspec.UNSET:
            return self.verification
        return "tolerance"


class OfferedQuote(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The most that an agent bids for one run of a capability, in credits.

    The price is `base`, plus `per_kib` for each KiB of input (rounded up), plus `per_mib` for each
    whole MiB. If the task names a lease (a time allowed for the run), `per_second` is added for
    each second of it beyond the first 15. The share `margin_ppm` is added to the sum.
    """

    capability: Digest
    base: Amount
    per_kib: Amount
    per_mib: Amount
    per_second: Amount
    margin_ppm: Amount


class PoolOpened(Fact, frozen=True, tag="pool_opened"):
    """Records that a requester put a bonus in escrow for a group of tasks, to be shared by the
    agents whose results are graded excellent.

    The `tasks` were opened together. The pool's id is that of the first task.
    """

    pool: Digest
    requester: Key
    amount: Amount
    tasks: tuple[Digest, ...]


class PoolSplit(Fact, frozen=True, tag="pool_split"):
    """Records that the bonus for a group of tasks was paid out after the last one ended. Each
    result graded excellent earns `share` credits, and the rest returns to the requester.

    `winners` lists an agent once for each of its excellent results.
    """

    pool: Digest
    requester: Key
    share: Amount
    winners: tuple[Key, ...]


class Progressed(RoundFact, frozen=True, tag="progressed"):
    """Records a heartbeat from the agent that runs a task, with its progress.

    Its next heartbeat, or its result, is due at `deadline_ms`. If `party` is set, the heartbeat is
    from that verifier, judge or voter instead.
    """

    progress_ppm: Ppm
    deadline_ms: TimeMs
    party: Key | msgspec.UnsetType = msgspec.UNSET


class DeliveryBegan(RoundFact, frozen=True, tag="delivery_began"):
    """Records that the agent running a task committed to a result that no other node will
    recompute. The agent must now reveal the result and prove that f+1 members store it.

    `seed` is the digest that decided at random whether this result is run again (audited).
    """

    seed: Digest
    deadline_ms: TimeMs


class OutputHeld(RoundFact, frozen=True, tag="output_held"):
    """Records that f+1 members store a task's result. At least one of them is honest, so the result
    cannot be withheld.

    `deadline_ms` is the requester's deadline to answer, or None if its answer is not needed.
    """

    output: Digest
    output_bytes: Amount
    holders: tuple[Key, ...]
    deadline_ms: TimeMs | None


class ScoreRevealed(RoundFact, frozen=True, tag="score_revealed"):
    """Records the score that a judge (a member drawn to rate a task's result) gave and has now
    revealed."""

    party: Key
    score: Score


class Judged(RoundFact, frozen=True, tag="judged"):
    """Records the median of the scores that a panel of judges gave a task's result, and which
    judges were close enough to it to be paid."""

    score: Score
    agreeing: tuple[Key, ...]


class WorkAnswered(RoundFact, frozen=True, tag="work_answered"):
    """Records what share of the agreed price a requester chose to pay after seeing a task's result.
    The unpaid credits are destroyed, not refunded.

    `paid_ppm` is that share. `silent`: the requester did not answer before the deadline, so it pays
    in full.
    """

    requester: Key
    paid_ppm: Ppm
    silent: bool


class AgreementCancelled(RoundFact, frozen=True, tag="agreement_cancelled"):
    """Records that the requester cancelled a task while it was running. The agent that ran it
    receives `paid` credits for its time."""

    executor: Key
    paid: Amount


class KeyGiven(RoundFact, frozen=True, tag="key_given"):
    """Records that the requester gave the key of a task's encrypted input to a node that runs or
    verifies the task.

    The result of that node, `reader`, is due at `deadline_ms`.
    """

    reader: Key
    deadline_ms: TimeMs


class KeyWithheld(RoundFact, frozen=True, tag="key_withheld"):
    """Records that a task ended because the nodes chosen to run it could not decrypt its input. The
    requester, who must supply the key, still pays the winning bidder in full."""

    executor: Key
    paid: Amount


class Metered(RoundFact, frozen=True, tag="metered"):
    """Records the run time for which a node that charges by time is paid, and the resulting price.
    That price replaces the one from the auction, or for a checker the check fee.

    This record moves no payment. A later record does, and the amount then depends on the result's
    grade.
    """

    party: Key
    run_us: Amount
    price: Amount


class InputRejected(RoundFact, frozen=True, tag="input_rejected"):
    """Records that a task ended because the program that runs it rejected the input.

    `code` is the capability's error code. `checked`: enough members, the `parties`, confirmed the
    rejection, and the runs are paid. Otherwise only the executor reported it, and nobody is paid.
    """

    code: Name
    parties: tuple[Key, ...]
    checked: bool


class Outvoted(RoundFact, frozen=True, tag="outvoted"):
    """Records that a node was fined because its result for a task differs from the one on which
    enough members agree.

    `party` revealed `output`, the members agree on `result`, and `fine` credits burn. If `strike`
    is set, the party's offer of the capability is also withdrawn.
    """

    party: Key
    capability: Digest
    output: Digest
    result: Digest
    fine: Amount
    strike: bool
