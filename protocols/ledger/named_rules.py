"""Named flags for the rules of execution that differ between protocol versions.

Code asks for a rule, never for a version's number: `books.rules.packs` for what is in force, and
`task.rules.heartbeats` for what held when a task was opened. `SINCE.packs` is the first version
that has the rule.
"""

from dataclasses import astuple, dataclass
from functools import lru_cache
from typing import Any

_V2: Any = 2
_V3: Any = 3
_V4: Any = 4
_V5: Any = 5
_V6: Any = 6
_V7: Any = 7
_V8: Any = 8


@dataclass(frozen=True, slots=True)
class Rules[T]:
    """One field for each rule. In `Rules[bool]` it says whether a version has the rule; in `SINCE`
    it is the first version that has it."""

    shared_fees: T = _V2
    """Fees go back to the members, and a bond can pay the fee of a required operation."""
    free_answers: T = _V2
    """An operation that the rules wait for, such as a bid, costs no fee."""
    bounded_prices: T = _V2
    """Posted prices stay within budgets."""
    halts_by_genesis: T = _V2
    """Markets can be halted only in networks whose genesis asks for halts."""
    paused_retries: T = _V2
    """A task is retried after a pause if the seller's service is unreachable."""
    bounded_accounts: T = _V2
    """The number of a committee's accounts is limited."""
    reopened_borders: T = _V2
    """No credits leave over a stale bridge to another committee; a quorum can reopen the bridge."""
    member_votes: T = _V3
    """Members can vote to remove a member, or to replace its key."""
    sealed_inputs: T = _V3
    """A task's input may be encrypted."""
    voted_results: T = _V3
    """A task's result may be decided by the votes of several sellers."""
    cells: T = _V3
    """Accounts can write cells: small named values that the committee agrees on."""
    pay_all: T = _V3
    """One operation pays many accounts, or none."""
    joint_transfers: T = _V4
    """Transfers of one account share a signature."""
    kept_by_tasks: T = _V5
    """A task keeps the rules that were in force when it was opened."""
    open_leases: T = _V5
    """By default, a seller may take until the task's deadline."""
    heartbeats: T = _V5
    """Whoever runs, checks or delivers must send heartbeats."""
    waiting_for_room: T = _V5
    """Sellers state how many tasks they run at once, and tasks wait for free capacity."""
    drawn_bidders: T = _V5
    """Five bidders are drawn by bond, among those whose quotes fit."""
    lone_bid_pays_itself: T = _V5
    """A lone bidder gets its bid, and not the budget."""
    deposits_by_price: T = _V5
    """A seller's deposit is a share of the awarded price instead of the budget."""
    check_fees: T = _V5
    """A check has a fee of its own, and a checker may decline it."""
    paid_rejections: T = _V5
    """The buyer pays when the seller rejects a bad input."""
    free_failures: T = _V5
    """A seller loses no deposit for a reported failure or a late result."""
    strikes: T = _V5
    """A first wrong result costs a fine instead of the bond."""
    covered_samples: T = _V5
    """A seller's bond must cover the wrong results that a spot check may miss."""
    guarded_reveals: T = _V5
    """No result is revealed until enough results are committed to reach a decision."""
    packs: T = _V5
    """One task may hold many inputs (a pack), and sellers report run times."""
    spot_checks: T = _V5
    """Checkers may run only a sample of a pack's inputs."""
    tolerances: T = _V5
    """Results may be compared within a tolerance."""
    files: T = _V5
    """Tasks may name and return large files."""
    needs: T = _V5
    """Tasks may ask for resources and avoid accounts; sellers may name their buyers."""
    reserved_cells: T = _V5
    """Only an account itself, and not its named writers, may write its `actors/` and `names/`
    cells."""
    prepaid_series: T = _V5
    """Each prepayment cell has its own series number, so a cell that was deleted and made anew
    cannot be mistaken for the earlier one."""
    earliest_dutch: T = _V5
    """A Dutch auction is won by the accepted price that its clock reaches first, in whatever order
    the acceptances are executed."""
    bounded_batches: T = _V5
    """The number of facts (log records) that deadlines and new auctions cause in one batch is
    limited."""
    compact_state: T = _V5
    """The state encodes accounts as tables, and drops ratings once a reputation snapshot includes
    them."""
    polls: T = _V6
    """Accounts decide a question by signed ballots."""
    rules_by_vote: T = _V6
    """A quorum of members changes parameters within bounds."""
    allowances: T = _V6
    """Accounts and the treasury make recurring payments."""
    escrowed_tabs: T = _V6
    """The prepaid balance for direct calls is in escrow, and returns if it is not spent."""
    escrowed_key_fees: T = _V6
    """The fees for passing on the keys of an encrypted task are in escrow."""
    delivered_files: T = _V6
    """A result is delivered only once members hold the files that it names."""
    prices_by_time: T = _V6
    """A task may state its run time, and an offer the price of a second."""
    seats_by_consent: T = _V7
    """A new member may need a quorum's consent, admitted applicants wait as candidates, and a
    member may leave even a committee of four."""
    delayed_succession: T = _V7
    """A replaced key keeps its credits for a week, and can veto the replacement until then."""
    paid_by_time: T = _V7
    """Work that is priced by time is settled by the time that it took."""
    withdrawn_polls: T = _V7
    """The opener of a poll may withdraw it before the first ballot."""
    paused_deadlines: T = _V8
    """Deadlines stand still while the committee cannot order anything."""
    measured_checks: T = _V8
    """A checker of a sample is paid only for the items that it ran."""
    excused_lateness: T = _V8
    """Silence is fined only where it could hide a lie, and then only after a further wait."""
    corrected_time: T = _V8
    """A quorum of members can set back an agreed time that is far ahead of their clocks."""
    bounded_agreement: T = _V8
    """A voter's answers to questions that all others skipped do not change its pay."""
    successors: T = _V8
    """A genesis may take over the bonds and cells of a network that has lost its quorum."""


SINCE: Rules[int] = Rules()


@lru_cache(16)
def get_rules(version: int) -> Rules[bool]:
    """The rules of one version of the semantics."""
    return Rules(*(version >= first for first in astuple(SINCE)))
