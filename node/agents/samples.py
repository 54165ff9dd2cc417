"""Warns a seller whose results differ from other sellers', before it is outvoted and fined.

Checkers rerun tasks, and a seller whose result differs from the majority's is fined. So each seller
runs its capabilities (types of task) on a sample input, publishes the digests of input and output
in its own log, and compares them with those of the other sellers.
"""

import hashlib
import logging
from contextlib import suppress
from functools import lru_cache

import trio

from crdt.items import Data
from econode.agents.offering import SAMPLE
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.agents.work.context import RunContext
from node.agents.work.executor import Completed, ExecutorClosed
from node.home.capability import make_spec
from node.logger.lines import about
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem
from node.text.differences import format_digest
from protocols.agents.samples import SAMPLES, SampleDigests, decode_samples, encode_samples
from protocols.ledger.checking import WAYS

logger = logging.getLogger("econode.agent")

POLL_SECONDS = 1.0
REFETCH_SECONDS = 120.0
"""The time after which a light node, which holds no ledger, fetches others' samples again."""
RUN_SECONDS_MAX = 60.0
"""The time limit for running the sample of a capability from config.toml."""
LISTS_CACHED_MAX = 256


class Samples:
    """Runs, publishes and compares the samples of this node's capabilities.

    For a capability that `econode serve` provides, that program supplies the sample's digests. A
    capability from config.toml is run here, on the input in its `sample` setting. Without that
    setting it is run on the default input, once another seller offers it too.
    """

    def __init__(self, node: NodeContext, offers: SoldCapabilities) -> None:
        self._node = node
        self._offers = offers
        entries = node.config.capability if node.config.agent.enabled else ()
        self._pending_inputs = {
            spec.id: item.sample
            for item in entries
            if WAYS[(spec := make_spec(item)).verification].reruns
        }
        self._running: set[bytes] = set()
        self._config_samples: dict[bytes, SampleDigests] = {}
        self.warnings: dict[bytes, str] = {}
        """The current warning for each capability."""

    async def run(self) -> None:
        """Run, publish and compare samples periodically, until cancelled."""
        self._running.clear()  # a restart of `run` has cancelled any earlier sample runs
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(POLL_SECONDS)
                if not self._node.main.seat.catch_up.is_behind():
                    self._start_runs(nursery)
                    lent = {loan.spec.id: loan.sample for loan in self._offers.loans.values()}
                    own = self._config_samples | {
                        id_: sample for id_, sample in lent.items() if sample
                    }
                    self._publish(own)
                    if own or self._pending_inputs:
                        with suppress(Problem):  # the next pass tries again
                            await self._node.main.refresh_market(REFETCH_SECONDS)
                    self._compare(own)

    def _start_runs(self, nursery: trio.Nursery) -> None:
        for id_, text in list(self._pending_inputs.items()):
            is_wanted = text is not None or list_other_sellers(self._node, id_)
            if is_wanted and id_ not in self._running and self._node.executor.health.can_run(id_):
                self._running.add(id_)
                nursery.start_soon(self._run, id_, SAMPLE if text is None else text.encode())

    async def _run(self, capability: bytes, data: bytes) -> None:
        with trio.move_on_after(RUN_SECONDS_MAX), suppress(ExecutorClosed):
            # The input is the owner's, never a stranger's.
            context = RunContext(self._node.key.public)
            outcome = await self._node.executor.execute(capability, data, context=context)
            if isinstance(outcome, Completed):
                digests = (hashlib.sha256(blob).digest() for blob in (data, outcome.output))
                self._config_samples[capability] = SampleDigests(capability, *digests)
        del self._pending_inputs[capability]

    def _publish(self, own: dict[bytes, SampleDigests]) -> None:
        me = self._node.key.public
        logs = self._node.logs
        published = logs.directory.get_data(me, *SAMPLES)
        wanted = encode_samples(own) if own else None
        is_current = wanted == (None if published is None else published.value)
        if not is_current and logs.directory.has_room(me, SAMPLES, len(wanted or b"")):
            logs.append([Data(*SAMPLES, wanted)])

    def _compare(self, own: dict[bytes, SampleDigests]) -> None:
        before = self.warnings
        self.warnings = {
            id_: text for id_, sample in own.items() if (text := self._make_warning(sample))
        }
        for id_ in self.warnings.keys() - before.keys():
            logger.warning("%s", self.warnings[id_], extra=about("sample_differs", capability=id_))

    def _make_warning(self, own: SampleDigests) -> str | None:
        """A warning, unless this node's output agrees with most sellers that tried that input.

        This node's own output counts towards the majority, so a single dishonest seller cannot
        alarm everybody.
        """
        others = read_other_samples(self._node, own.capability)
        results = {
            agent: sample.output for agent, sample in others.items() if sample.input == own.input
        }
        differing = sorted(agent for agent, output in results.items() if output != own.output)
        agreeing = len(results) + 1 - len(differing)
        if len(differing) < agreeing:
            return None
        return (
            f"capability {self._offers.get_name(own.capability)} gives another result for its "
            f"sample than {len(differing)} of {len(results)} other offers: "
            f"{format_digest(own.output)} here, {format_digest(results[differing[0]])} at "
            f"{compute_peer_id(differing[0])}. An "
            "outvoted result is fined: make the results equal, or offer it as `accepted`"
        )


def read_other_samples(node: NodeContext, capability: bytes) -> dict[bytes, SampleDigests]:
    """The samples of the other sellers that offer the capability now."""
    samples = {}
    for seller in list_other_sellers(node, capability):
        published = node.logs.directory.get_data(seller, *SAMPLES)
        if published and (sample := _decode(published.value).get(capability)):
            samples[seller] = sample
    return samples


def list_other_sellers(node: NodeContext, capability: bytes) -> set[bytes]:
    return {
        seller
        for place in node.places.values()
        for seller, offered in place.chain.state.offers()
        if seller != node.key.public and any(offer.id == capability for offer in offered)
    }


@lru_cache(LISTS_CACHED_MAX)
def _decode(data: bytes) -> dict[bytes, SampleDigests]:
    try:
        return decode_samples(data)
    except InvalidBytes:  # ignore another seller's malformed data
        return {}
