"""Test vectors of single operations under the newest rules, with the whole state before and after.

All scenarios (stories) are run again under the newest version, and each of their operations is
executed in a batch of its own: a step. A step becomes a vector only if it shows a new kind of fact
or a new reason for rejection, which keeps their number small.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import get_args

from msgspec.structs import replace

from crdt.facts import Fact, Rejected
from devnet.vectors.cases import StepCase
from devnet.vectors.checks.check_cases import load_chain, load_request
from devnet.vectors.fixtures.places import CLIENT, make_key
from devnet.vectors.form import Setting, VectorFile
from devnet.vectors.generators.draft import VectorDraft, make_file
from devnet.vectors.scenarios.rare_stories import RARE_STORIES
from devnet.vectors.scenarios.village import VectorVillage, list_tags
from devnet.vectors.traces.economy_traces import ALL_STORIES
from identity import envelope, schema
from identity.keys import PrivateKey
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    STATEMENT_EPOCH,
    AnyBody,
    Operation,
    Transfer,
    decode_operation,
)
from protocols.ledger.requests import STATEMENT_BYTES_MAX
from protocols.ledger.semantics import SUPPORTED
from protocols.messages import compute_batch_digest

TIME = "time"
"""The name that is used as the operation type of an empty batch, in which only time passes."""
_POOR = make_key("poor")
Step = tuple[StepCase, tuple[Fact, ...]]


def name_kind(operation: str) -> str:
    """The name of the file of vectors that execute operations of this type."""
    return f"step-{operation.replace('_', '-')}"


def make_files() -> Iterator[VectorFile]:
    with VectorVillage.under_version(SUPPORTED):
        villages = [story() for story in (*ALL_STORIES.values(), *RARE_STORIES)]
    by_type: dict[str, list[Step]] = defaultdict(list)
    for village in villages:
        for step in (step for case, _ in village.steps for step in _split(case)):
            by_type[_read_type(step[0])].append(step)
    for operation in (*(str(body.__struct_config__.tag) for body in get_args(AnyBody)), TIME):
        steps = _choose(by_type[operation])
        if operation != TIME and all(_find_reason(facts) is None for _, facts in steps):
            steps.append(_provoke_rejection(steps[0][0], villages))
        what = "no operation" if operation == TIME else f"one `{operation}`"
        about = f"Batches of {what}, under version {SUPPORTED} of the rules."
        drafts = _list_drafts(steps)
        yield make_file(name_kind(operation), "step", about, Setting(), drafts, len(steps))


def _split(case: StepCase) -> Iterator[Step]:
    """Execute a batch again as one batch for each of its operations, all at the same time."""
    batches = [[data] for data in case.operations] or [[]]
    for operations in batches:
        done, facts = _execute(case, operations)
        yield done, facts
        case = _follow(done)


def _execute(before: StepCase, operations: Sequence[bytes]) -> Step:
    """The step that executes `operations` on the state and at the time of `before`."""
    chain = load_chain(before)
    requests = [load_request(data, chain) for data in operations]
    digest = compute_batch_digest(before.time_ms, [request.digest for request in requests])
    outcome = chain.execute(before.position + 1, before.time_ms, digest, requests)
    after = {"state_digest": chain.compute_state_digest(), "state_after": chain.dump_state()}
    done = replace(before, operations=tuple(operations), entry=outcome.entry, **after)
    return done, outcome.facts


def _follow(done: StepCase) -> StepCase:
    """A step that begins where `done` ended. Its results are not computed yet."""
    header = done.entry.header
    return replace(done, state=done.state_after, position=header.position, head=header.hash())


def _parse(case: StepCase) -> envelope.Statement:
    return envelope.parse(case.operations[0], size_max=STATEMENT_BYTES_MAX)


def _read_type(case: StepCase) -> str:
    if not case.operations:
        return TIME
    return str(decode_operation(_parse(case).payload).body.__struct_config__.tag)


def _find_reason(facts: Iterable[Fact]) -> str | None:
    return next((fact.reason for fact in facts if isinstance(fact, Rejected)), None)


def _choose(steps: Sequence[Step]) -> list[Step]:
    """Keep each step that shows a new reason for rejection, or a new kind of fact (log record)."""
    chosen: list[Step] = []
    shown: set[str] = set()
    for case, facts in steps:
        reason = _find_reason(facts)
        news = {"executed", *list_tags(facts)} if reason is None else {f"rejected: {reason}"}
        if news - shown:
            shown |= news
            chosen.append((case, facts))
    return chosen


def _provoke_rejection(done: StepCase, villages: Sequence[VectorVillage]) -> Step:
    """Repeat the operation of the step `done` so that the rules reject it, and return that step.

    The same account signs it first. If that is accepted, an account that can pay only the fee does.
    """
    statement = _parse(done)
    after = _follow(done)
    body = decode_operation(statement.payload).body
    keys = {key.public: key for village in villages for key in village.keys.values()}
    funded, _ = _act(after, CLIENT, Transfer(_POOR.public, 1))
    for before, key in ((after, keys[statement.signer]), (_follow(funded), _POOR)):
        case, facts = _act(before, key, body)
        if _find_reason(facts) is not None:
            return case, facts
    raise AssertionError(f"no story has a rejected {type(body).__name__}: add one")


def _act(before: StepCase, key: PrivateKey, body: AnyBody) -> Step:
    """Sign `body` as the next operation of `key`, and execute it on the state of `before`."""
    chain = load_chain(before)
    committee = chain.get_committee()
    context = envelope.Context(committee.network, committee.id, STATEMENT_EPOCH, OPERATION_KIND)
    payload = schema.encode(Operation(chain.get_next_nonce(key.public), body))
    return _execute(before, [envelope.sign(key, context, payload).data])


def _list_drafts(steps: Sequence[Step]) -> Iterator[VectorDraft]:
    for case, facts in steps:
        if (reason := _find_reason(facts)) is None:
            comment = f"gives {', '.join(dict.fromkeys(list_tags(facts))) or 'no fact'}"
            yield VectorDraft("Valid", comment, schema.encode(case))
        else:
            yield VectorDraft("Rejection", f"is rejected as {reason}", schema.encode(case))
