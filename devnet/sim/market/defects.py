"""Bugs that can be injected into the market's rules. Some simulator seed must find each of them.

Each bug has a name, a description, and edits: (function, old source text, new source text). In the
descriptions, `agent` is a seller, `executor` the seller that runs a task, `verifier` a checker, and
`requester` a buyer. To seal is to commit by a hash, and to open is to reveal.
"""

from collections.abc import Callable

from crdt.stake import Unbalanced
from devnet.sim.defects.patch import Defect, make
from devnet.sim.defects.search import DefectReport, DefectSearchResult, find_seed, make_report
from devnet.sim.market.defects_work import WORK
from devnet.sim.market.trial import make_plan
from devnet.sim.market.world import MarketWorld
from devnet.sim.run import list_in_processes

CONTRACTS = "protocols.ledger.task_rules.bidding"
VERIFICATION = "protocols.ledger.task_rules.verification"
SETTLEMENT = "protocols.ledger.task_rules.settlement"

READERS: tuple[Defect, ...] = (
    make(
        "halt_ends_all",
        "whoever files a fact takes the number of awards in a halt for awards",
        (
            "crdt.accounts:list_accounts",
            "found.discard(COMMON)",
            'found.update(a.winner for a in getattr(fact, "awards", ())); found.discard(COMMON)',
        ),
    ),
    make(
        "price_beyond_64_bits",
        "readers take no posted price that has grown beyond 64 bits",
        ("crdt.facts:decode_fact", "and _POSTED in data", "and False"),
        (
            "protocols.ledger.task_rules.prices:_post",
            "price=market.price,",
            "price=market.price << 63,",
        ),
    ),
    make(
        "panel_in_a_line",
        "a log line of several accounts names them as one",
        ("node.monitoring.fact_lines:_name", "if isinstance(value, tuple):", "if False:"),
    ),
    make(
        "delivery_never_ends",
        "an auction stays under way in the ledger when all of it is delivered",
        ("crdt.auctions:fold_auction", "pending = row.pending - 1", "pending = row.pending"),
    ),
    make(
        "cancelled_stays_open",
        "a cancelled task stays under way in the ledger",
        (
            "crdt.tasks:_change_row",
            "return replace(row, state=outcome,",
            'return row if outcome == "cancelled" else replace(row, state=outcome,',
        ),
    ),
)
"""Bugs in a node's code that reads executed batches."""
LASTING: tuple[Defect, ...] = (
    make(
        "fees_never_return",
        "fees stay in the treasury, until nobody can pay one",
        ("protocols.ledger.members.fees:share", "or not fee", "or fee"),
    ),
    make(
        "price_without_bound",
        "a posted price rises as long as agents are busy, whatever anybody offers",
        ("protocols.ledger.task_rules.prices:bound_price", "if price <= budget_max", "if price"),
    ),
)
"""Bugs that would make a network unusable after enough time."""
DEFECTS: tuple[Defect, ...] = (
    *READERS,
    *LASTING,
    *WORK,
    make(
        "reveal_before_close",
        "bids may be opened while others are still being sealed",
        (
            f"{CONTRACTS}:reveal_bid",
            'if task.stage != "bid_reveal":',
            'if task.stage not in ("bid_reveal", "bid_commit"):',
        ),
        (
            f"{CONTRACTS}:reveal_bid",
            "if signer not in task.waiting:",
            "if signer not in task.bids:",
        ),
        (
            "protocols.ledger.duties:make_duty",
            'if kind == "reveal_bid":',
            'if kind == "bid" and me in task.bids or kind == "reveal_bid":',
        ),
        ("protocols.ledger.task_rules.bidding:commit_bid", "books.hear(task, signer)", "pass"),
    ),
    make(
        "deposit_returned_twice",
        "a loser's deposit comes back from the winner's, too",
        (
            f"{CONTRACTS}:award",
            "moves += return_deposits(task, spared)",
            "moves += return_deposits(task, (key for key in task.bids if key not in silent))",
        ),
    ),
    make(
        "silent_bid_is_spared",
        "who does not open its bid has its deposit back",
        (
            f"{CONTRACTS}:award",
            "burn_unopened(task, silent, price)",
            "return_deposits(task, silent)",
        ),
    ),
    make(
        "seed_before_the_close",
        "ties are broken by something that bidders knew before they sealed",
        (f"{CONTRACTS}:close_bids", "task.seed = books.seed", "task.seed = task.id"),
    ),
    make(
        "requester_bids",
        "a requester's own key may bid",
        ("protocols.ledger.eligibility:select_eligible", "and key != requester", ""),
        ("protocols.ledger.task_rules.room:_list_barred", "{task.requester, *", "{*"),
    ),
    make(
        "price_off_by_one",
        "the winner is paid one more than the last price with which it wins",
        (
            "protocols.auction.mechanisms:award_reverse",
            "price = scaled // loser.weight_ppm",
            "price = scaled // loser.weight_ppm + 1",
        ),
    ),
    make(
        "raw_second_price",
        "the winner is paid the second price without its weight",
        (
            "protocols.auction.mechanisms:award_reverse",
            "scaled = loser.price * bid.weight_ppm",
            "scaled = loser.price * loser.weight_ppm",
        ),
    ),
    make(
        "tie_by_key",
        "ties go to the smaller key",
        (
            "protocols.auction.mechanisms:_wins_tie",
            "compute_draw(seed, auction, bid.bidder) < compute_draw(seed, auction, other.bidder)",
            "bid.bidder < other.bidder",
        ),
    ),
    make(
        "inventories_ignored",
        "a phase closes at its deadline, whoever is left out",
        (
            "protocols.auction.commit_reveal:may_close",
            "if len(inventories) < quorum:",
            "return True\n    if len(inventories) < quorum:",
        ),
        (
            "protocols.ledger.lifecycle:pass_time",
            "set_overdue(books, task)",
            "_close(books, task)",
        ),
    ),
    make(
        "inventories_by_one",
        "one member's inventory is believed",
        (
            "protocols.auction.commit_reveal:may_close",
            "if len(inventories) < quorum:",
            "if len(inventories) < 1:",
        ),
    ),
    make(
        "commit_without_key",
        "a sealed bid does not name its bidder, so it can be copied",
        (
            "protocols.auction.commit_reveal:compute_bid_commitment",
            "task, round, bidder, price, salt]",
            "task, round, price, salt]",
        ),
    ),
    make(
        "work_without_key",
        "a sealed result does not name its party, so it can be copied",
        (
            "protocols.auction.commit_reveal:compute_work_commitment",
            "task, round, party, output,",
            "task, round, output,",
        ),
    ),
    make(
        "verifiers_drawn_by_task",
        "verifiers are known before the result is sealed",
        (f"{VERIFICATION}:list_pool", "compute_draw(books.seed,", "compute_draw(task.seed,"),
    ),
    make(
        "executor_verifies",
        "an executor may verify its own work",
        (f"{VERIFICATION}:list_pool", 'task.executor or b"", ', ""),
    ),
    make(
        "one_result_is_enough",
        "the executor alone says what the result is",
        (
            f"{VERIFICATION}:_find_agreement",
            "if len(parties) >= books.agreeing_min",
            "if len(parties) >= 1",
        ),
    ),
    make(
        "votes_without_key",
        "sealed votes do not name their agent, so they can be copied",
        (
            "protocols.tasks.votes.sealing:compute_vote_commitment",
            '["econode/vote", *place, answers, salt]',
            '["econode/vote", *place[:4], answers, salt]',
        ),
    ),
    make(
        "lazy_votes_are_paid",
        "agreement by chance is paid, too",
        ("protocols.tasks.votes.fold:_compare", "if asked < CHANCE_SINCE:", "if asked:"),
    ),
    make(
        "unearned_votes_pay_back",
        "what agents do not earn by their votes goes back to the requester",
        (
            "protocols.ledger.task_rules.votes:_count",
            '(task.requester, "escrow", COMMON, "burned", price',
            '(task.requester, "escrow", task.requester, "free", price',
        ),
    ),
    make(
        "silence_is_a_lie",
        "a verifier that did not open its result is slashed",
        (
            f"{SETTLEMENT}:settle",
            "if work.output is not None\n",
            "if True\n",
        ),
    ),
    make(
        "liars_are_paid",
        "every verifier that opened something is paid",
        (
            f"{SETTLEMENT}:settle",
            "right = [key for key in holders if key in task.verifiers]",
            "right = [k for k in task.verifiers if k in task.works and task.works[k].output]",
        ),
    ),
    make(
        "bonus_for_all",
        "late results are excellent, too",
        (f"{SETTLEMENT}:compute_verdict", "2 * taken_ms <= lease_ms", "taken_ms <= lease_ms"),
    ),
    make(
        "agreements_never_end",
        "an executor has no more room after it was graded",
        (f"{SETTLEMENT}:_end_agreement", "books.agents[task.executor].active -= 1", "pass"),
    ),
    make(
        "mean_instead_of_median",
        "one judge moves the grade by itself",
        (
            "protocols.ledger.task_rules.panel:evaluate",
            "median = sorted(scores.values())[(len(scores) - 1) // 2]",
            "median = sum(scores.values()) // len(scores)",
        ),
    ),
    make(
        "far_judges_are_paid",
        "a judge is paid whatever it says",
        (
            "protocols.ledger.task_rules.panel:evaluate",
            "if abs(score - median) <= rules.score_tolerance",
            "if score is not None",
        ),
    ),
    make(
        "rejection_pays_back",
        "what a requester does not pay comes back to it",
        (
            f"{SETTLEMENT}:_pay",
            '(task.requester, "escrow", COMMON, "burned", burned)',
            '(task.requester, "escrow", task.requester, "free", burned)',
        ),
    ),
    make(
        "fee_not_taken",
        "a refused operation costs nothing",
        (
            "protocols.ledger.state:EconomyState._execute",
            'self._reject(ordered, refused.reason, "")',
            "self.books._fee = None",
        ),
    ),
    make(
        "vcg_one_too_little",
        "a winner of bundles pays one less than its presence costs the others",
        (
            "protocols.auction.combinatorial.vcg:compute_price",
            "return limit - (-loss // factor)",
            "return limit + loss // factor",
        ),
    ),
    make(
        "call_above_the_limit",
        "a call sells nothing at its limit",
        (
            "protocols.auction.several_lots:assign_lots",
            "limits = [lot.limit for lot in terms.lots]",
            "limits = [lot.limit + 1 for lot in terms.lots]",
        ),
    ),
    make(
        "dutch_price_without_weight",
        "a dutch price is the clock's for everybody",
        (
            "protocols.auction.open_prices:compute_dutch_price",
            "return min(terms.cap, -(-clock * PPM // weight_ppm))",
            "return clock",
        ),
    ),
    make(
        "dutch_ends_at_once",
        "the first acceptance that the primary orders ends a dutch auction",
        (
            "protocols.ledger.auctions.bids:accept_price",
            "if books.rules.earliest_dutch:",
            "if False:",
        ),
    ),
    make(
        "no_soft_close",
        "a late english bid moves the end by nothing",
        (
            "protocols.auction.open_prices:compute_end",
            "return max(end_ms, moved_ms) if moved_ms > now_ms else end_ms",
            "return end_ms",
        ),
    ),
    make(
        "english_without_increment",
        "an english bid need not be better by the increment",
        (
            "protocols.auction.open_prices:beats",
            "return price * weight_ppm >= (other + terms.increment) * other_ppm",
            "return price * weight_ppm >= other * other_ppm",
        ),
        (
            "protocols.auction.open_prices:compute_next_bid",
            "return -(-(other + terms.increment) * other_ppm // weight_ppm)",
            "return -(-other * other_ppm // weight_ppm)",
        ),
    ),
    make(
        "award_paid_one_more",
        "a winner pays, or is paid, one more than its award says",
        (
            "protocols.ledger.auctions.results:_pay_award",
            "winner, price, opener = award.winner, award.price, auction.opener",
            "winner, price, opener = award.winner, award.price + 1, auction.opener",
        ),
    ),
    make(
        "seller_deposit_kept",
        "a seller whose award did not come about does not have its deposit back",
        (
            "protocols.ledger.auctions.results:_return_rest",
            '(opener, "locked", opener, "free", auction.deposit),',
            '(opener, "locked", COMMON, "burned", auction.deposit),',
        ),
    ),
    make(
        "withheld_price_comes_back",
        "what a payer withholds of a delivery comes back to it",
        (
            "protocols.ledger.auctions.deliveries:_end_agreement",
            '(payer, "escrow", COMMON, "burned", price - paid)',
            '(payer, "escrow", payer, "free", price - paid)',
        ),
    ),
    make(
        "undelivered_costs_nothing",
        "a seller that never delivers has its deposit back",
        (
            "protocols.ledger.auctions.deliveries:_end_agreement",
            '(seller, "locked", payer, "free", agreement.deposit)',
            '(seller, "locked", seller, "free", agreement.deposit)',
        ),
    ),
    make(
        "mean_of_reports",
        "the mean of the reports decides a term",
        (
            "protocols.ledger.auctions.variable_reports:_evaluate",
            "median_ppm, _ = sorted(said)[(len(said) - 1) // 2]",
            "median_ppm = sum(ppm for ppm, _ in said) // len(said)",
        ),
    ),
    make(
        "price_of_a_right_is_lost",
        "what a holder pays does not join the pool",
        (
            "protocols.ledger.auctions.variables:note_result",
            "pool=variable.pool + price,",
            "pool=variable.pool,",
        ),
    ),
    make(
        "unset_term_is_free",
        "a holder that sets nothing has its whole deposit back",
        (
            "protocols.ledger.auctions.variables:settle_term",
            '"unset": terms.unset_slash_ppm',
            '"unset": 0',
        ),
    ),
    make(
        "pool_for_all",
        "late results have their share of a pool, too",
        (
            f"{SETTLEMENT}:_end_settled",
            "winner=winner",
            "winner=task.executor",
        ),
    ),
    make(
        "audits_known_before",
        "whether a result is verified follows from what its executor knew before",
        (
            f"{VERIFICATION}:_is_audited",
            "compute_draw(books.seed,",
            "compute_draw(task.seed,",
        ),
    ),
    make(
        "halt_of_exact_alone",
        "agents that are judged, or paid on acceptance, are no room in a market",
        (
            "protocols.ledger.task_rules.prices:_count_room",
            "return get_sellers(books).count(capability, PRESENT)",
            (
                "from protocols.ledger.eligibility import list_eligible\n"
                "    return len(list_eligible(books, capability, bytes(32)))"
            ),
        ),
    ),
    make(
        "halt_too_early",
        "one award off the mean halts a market",
        (
            "protocols.ledger.task_rules.prices:_watch",
            "books.time_ms - off_ms >= rules.halt_after_ms and rules.halt_ms",
            "rules.halt_ms",
        ),
    ),
)


def find_market_defects(
    seeds_max: int,
    jobs: int,
    on_done: Callable[[DefectSearchResult], None],
    names: tuple[str, ...] = (),
) -> DefectReport:
    """For each bug in `names`, or for all if it is empty, find the first seed that detects it."""
    chosen = [(d.name, seeds_max) for d in DEFECTS if not names or d.name in names]
    return make_report(seeds_max, list_in_processes(_search, chosen, jobs, on_done))


def _search(item: tuple[str, int]) -> DefectSearchResult:
    name, seeds_max = item
    defect = next(d for d in DEFECTS if d.name == name)
    return find_seed(defect, range(seeds_max), find_violation, nodes=0)


def find_violation(seed: int) -> str | None:
    """Simulate the seed's market with all kinds of cheats; return the first violated invariant, or
    None. An exception counts as a violation, since a bug may crash the ledger's code.
    """
    try:
        violations = MarketWorld(make_plan(seed, None)).run(to_the_end=False).referee.violations
    except (AssertionError, LookupError, Unbalanced) as error:
        return f"{type(error).__name__}: {error}"
    return violations[0] if violations else None
