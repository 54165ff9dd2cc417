"""Exports the node's counters and gauges in Prometheus' text format.

Nothing is sampled between two scrapes: gauges are read from the running parts at each scrape,
counters and the histogram count as things happen. docs/reference/metrics.md is written from
`list_metrics`.
"""

from collections.abc import Iterator
from typing import Any

import trio
from prometheus_client import CollectorRegistry, Histogram, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from crdt.facts import Accepted, Settled, SpotChecked, TaskOpened
from crdt.reputation import PPM
from identity.keys import compute_peer_id
from node.feature import Metric, load_features
from node.monitoring.alarms import list_alarms
from node.monitoring.disk import DiskWatch
from node.place import NodeContext, Place
from node.service_set import Sample
from node.version import get_version
from protocols.step import BatchToStore, Certified, Transferred

LATENCY_BUCKETS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
COMMIT_LATENCY = "econode_commit_latency_seconds"
COMMIT_LATENCY_HELP = "Time from submitting an operation on this node until it is executed here."


_COMMITTEE_LABEL = ("committee",)
_PEER_LABEL = ("peer",)
METRICS = (
    Metric(
        "econode_node_info",
        "gauge",
        ("version", "peer", "network"),
        "Always 1; the labels identify this node.",
    ),
    Metric(
        "econode_consensus_view", "gauge", _COMMITTEE_LABEL, "The committee's current PBFT view."
    ),
    Metric(
        "econode_consensus_epoch",
        "gauge",
        _COMMITTEE_LABEL,
        "The current epoch: the number of membership changes.",
    ),
    Metric("econode_consensus_members", "gauge", _COMMITTEE_LABEL, "Members of the epoch (n)."),
    Metric(
        "econode_consensus_is_leader",
        "gauge",
        _COMMITTEE_LABEL,
        "1 while this node is the primary.",
    ),
    Metric(
        "econode_consensus_is_observing",
        "gauge",
        _COMMITTEE_LABEL,
        "1 while this node signs nothing: it is an observer, or has lost the record of its votes.",
    ),
    Metric("econode_consensus_position", "gauge", _COMMITTEE_LABEL, "The last executed position."),
    Metric(
        "econode_consensus_certified_position",
        "gauge",
        _COMMITTEE_LABEL,
        "The highest position for which this node has a quorum's certificate.",
    ),
    Metric(
        "econode_consensus_checkpoint_position",
        "gauge",
        _COMMITTEE_LABEL,
        "The last stable checkpoint.",
    ),
    Metric(
        "econode_consensus_pending_operations",
        "gauge",
        _COMMITTEE_LABEL,
        "Operations that wait to be ordered.",
    ),
    Metric("econode_consensus_time_seconds", "gauge", _COMMITTEE_LABEL, "Agreed time, since 1970."),
    Metric(
        "econode_batches_executed_total",
        "counter",
        _COMMITTEE_LABEL,
        "Batches executed since the start.",
    ),
    Metric(
        "econode_operations_executed_total",
        "counter",
        _COMMITTEE_LABEL,
        "Operations executed since the start.",
    ),
    Metric(
        "econode_facts_total",
        "counter",
        ("committee", "kind"),
        "Facts since the start, by kind: docs/spec/protocol-operations.md describes each.",
    ),
    Metric(
        "econode_tasks_settled_total",
        "counter",
        ("committee", "grade"),
        "Agreements graded since the start.",
    ),
    Metric(
        "econode_items_opened_total",
        "counter",
        _COMMITTEE_LABEL,
        "Inputs of the tasks opened since the start; a pack counts each of its items.",
    ),
    Metric(
        "econode_items_accepted_total",
        "counter",
        _COMMITTEE_LABEL,
        "Inputs of the results that verifiers accepted since the start, without left-out items.",
    ),
    Metric(
        "econode_items_left_out_total",
        "counter",
        _COMMITTEE_LABEL,
        "Items that accepted packs left out since the start, because the machine gave no result.",
    ),
    Metric(
        "econode_items_sampled_total",
        "counter",
        _COMMITTEE_LABEL,
        "Runs of items that verifiers made for spot checks since the start.",
    ),
    Metric("econode_tasks_open", "gauge", ("committee", "stage"), "Open tasks, by stage."),
    Metric(
        "econode_account_credits",
        "gauge",
        ("committee", "bucket"),
        "Credits of this node's account.",
    ),
    Metric(
        "econode_account_score_ratio",
        "gauge",
        _COMMITTEE_LABEL,
        "This node's reputation, from 0 to 1.",
    ),
    Metric(
        "econode_account_pending_operations",
        "gauge",
        _COMMITTEE_LABEL,
        "Operations of this node that are signed and not executed.",
    ),
    Metric(
        "econode_supply_credits",
        "gauge",
        ("committee", "bucket"),
        "Credits of the whole committee by bucket; they add up to `minted`.",
    ),
    Metric("econode_link_up", "gauge", _PEER_LABEL, "1 while the peer is connected."),
    Metric("econode_link_rtt_seconds", "gauge", _PEER_LABEL, "Round trip of the last ping."),
    Metric("econode_link_frames_total", "counter", ("peer", "direction"), "Frames in and out."),
    Metric("econode_link_bytes_total", "counter", ("peer", "direction"), "Bytes in and out."),
    Metric(
        "econode_link_drops_total",
        "counter",
        _PEER_LABEL,
        "Frames that were not sent because a queue was full.",
    ),
    Metric("econode_link_queued_bytes", "gauge", _PEER_LABEL, "Bytes that wait to be sent."),
    Metric(
        "econode_gossip_drops_total",
        "counter",
        ("reason",),
        "Gossip messages dropped by this node.",
    ),
    Metric("econode_faults_total", "counter", (), "Messages refused as protocol violations."),
    Metric("econode_alarms", "gauge", (), "Alarms that `econode status` shows."),
    Metric("econode_blobs_bytes", "gauge", (), "Bytes of blobs that are stored."),
    Metric("econode_ledger_bytes", "gauge", (), "Size of ledger.sqlite3."),
    Metric("econode_disk_free_bytes", "gauge", (), "Free bytes of the disk that the home is on."),
    Metric(
        "econode_disk_left_seconds",
        "gauge",
        (),
        "Time until that disk is full at the rate of the last six hours, without the 20 minutes of"
        " fastest growth; +Inf if it is not filling up, and in the first half hour after a start.",
    ),
)
"""The core's metrics."""


def list_metrics() -> list[Metric]:
    """The metrics of the core and of all features."""
    return [*METRICS, *(metric for feature in load_features() for metric in feature.metrics)]


class PlaceMeter:
    """Counts the events of one committee for the metrics."""

    def __init__(self) -> None:
        self.batches = 0
        self.operations = 0
        self.facts: dict[str, int] = {}
        self.grades: dict[str, int] = {}
        self.items_opened = self.items_accepted = self.items_left_out = self.items_sampled = 0

    def on_executed(self, executed: BatchToStore) -> None:
        self.batches += 1
        self.operations += len(executed.operation_digests)
        for fact in executed.facts:
            kind = str(fact.__struct_config__.tag)
            self.facts[kind] = self.facts.get(kind, 0) + 1
            if type(fact) is Settled:
                self.grades[fact.grade] = self.grades.get(fact.grade, 0) + 1
            elif type(fact) is TaskOpened:
                self.items_opened += fact.terms.items or 1
            elif type(fact) is Accepted:
                left_out = fact.pack.left_out if fact.pack else 0
                self.items_accepted += max(0, (fact.items or 1) - left_out)
                self.items_left_out += left_out
            elif type(fact) is SpotChecked:
                self.items_sampled += fact.runs

    def on_certified(self, certified: Certified) -> None:
        """Nothing to count: the certified position is read at each scrape."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to count: batches that a snapshot skipped are unknown."""


class Telemetry:
    """Collects the metrics of one node, which `render` returns in Prometheus' text format.

    Use it only from the node's own async task.
    """

    def __init__(self, node: NodeContext, disk: DiskWatch) -> None:
        self._node = node
        self._disk = disk
        self._metrics_by_name = {metric.name: metric for metric in list_metrics()}
        self._meters: dict[bytes, PlaceMeter] = {}
        self._registry = CollectorRegistry()
        self._registry.register(self)
        ProcessCollector(registry=self._registry)
        self._latency = Histogram(
            COMMIT_LATENCY, COMMIT_LATENCY_HELP, buckets=LATENCY_BUCKETS_S, registry=self._registry
        )

    def meter(self, place: Place) -> PlaceMeter:
        """The listener that counts the events of the committee of `place`."""
        return self._meters.setdefault(place.id, PlaceMeter())

    def observe_commit(self, submitted_at: float) -> None:
        """Record the latency of an executed operation, which was submitted at this trio time."""
        self._latency.observe(max(0.0, trio.current_time() - submitted_at))

    def render(self) -> bytes:
        return generate_latest(self._registry)

    def describe(self) -> list[Any]:
        """Return nothing, so that the registry does not call `collect` to learn the names."""
        return []

    def collect(self) -> Iterator[Any]:
        families: dict[str, Any] = {}
        for name, labels, value in self._read_samples():
            metric = self._metrics_by_name[name]
            if name not in families:
                kind = GaugeMetricFamily if metric.kind == "gauge" else CounterMetricFamily
                families[name] = kind(name, metric.help, labels=metric.labels)
            families[name].add_metric(labels, value)
        yield from families.values()

    def _read_samples(self) -> Iterator[Sample]:
        node = self._node
        me = compute_peer_id(node.key.public)
        yield "econode_node_info", (get_version(), me, node.network.hex()), 1
        for place in node.places.values():
            yield from _read_consensus(place)
            yield from _read_account(place)
            yield from _read_meter(place.name, self._meters.get(place.id))
        yield from _read_links(node)
        for services in (node.services, *(place.services for place in node.places.values())):
            for list_samples in services.samplers:
                yield from list_samples()
        yield "econode_faults_total", (), node.transport.faults.total
        yield "econode_alarms", (), len(list_alarms(node))
        yield "econode_blobs_bytes", (), node.blobs.store.store.bytes_used
        yield "econode_ledger_bytes", (), node.home.ledger_path.stat().st_size
        yield "econode_disk_free_bytes", (), self._disk.look()
        yield "econode_disk_left_seconds", (), self._disk.compute_left_s()


def _read_consensus(place: Place) -> Iterator[Sample]:
    core = place.seat.core
    committee = place.committee
    label = (place.name,)
    is_leader = core.is_member and committee.get_primary(core.view) == core.me
    is_observing = core.memory.is_observing() or not core.is_member
    yield "econode_consensus_view", label, core.view
    yield "econode_consensus_epoch", label, committee.epoch
    yield "econode_consensus_members", label, committee.n
    yield "econode_consensus_is_leader", label, is_leader
    yield "econode_consensus_is_observing", label, is_observing
    yield "econode_consensus_position", label, core.executed
    yield "econode_consensus_certified_position", label, core.heads.certified
    yield "econode_consensus_checkpoint_position", label, core.checkpoints.low
    yield "econode_consensus_pending_operations", label, len(core.pool)
    yield "econode_consensus_time_seconds", label, place.chain.get_time_ms() / 1000
    stages: dict[str, int] = {}
    for task in place.chain.state.tasks():
        stages[task.stage] = stages.get(task.stage, 0) + 1
    for stage, count in sorted(stages.items()):
        yield "econode_tasks_open", (place.name, stage), count


def _read_account(place: Place) -> Iterator[Sample]:
    state = place.chain.state
    me = place.node.key.public
    for bucket in ("free", "bonded", "locked", "escrow"):
        yield "econode_account_credits", (place.name, bucket), state.stake.get(me, bucket)
    score = state.reputation.score_ppm(me) / PPM
    yield "econode_account_score_ratio", (place.name,), score
    yield "econode_account_pending_operations", (place.name,), len(place.account)
    for bucket, credits_ in sorted(state.stake.totals().items()):
        yield "econode_supply_credits", (place.name, bucket), credits_


def _read_meter(name: str, meter: PlaceMeter | None) -> Iterator[Sample]:
    if meter is None:
        return
    yield "econode_batches_executed_total", (name,), meter.batches
    yield "econode_operations_executed_total", (name,), meter.operations
    yield "econode_items_opened_total", (name,), meter.items_opened
    yield "econode_items_accepted_total", (name,), meter.items_accepted
    yield "econode_items_left_out_total", (name,), meter.items_left_out
    yield "econode_items_sampled_total", (name,), meter.items_sampled
    for kind, count in sorted(meter.facts.items()):
        yield "econode_facts_total", (name, kind), count
    for grade, count in sorted(meter.grades.items()):
        yield "econode_tasks_settled_total", (name, grade), count


def _read_links(node: NodeContext) -> Iterator[Sample]:
    for link in node.transport.links():
        peer = compute_peer_id(link.peer)
        yield "econode_link_up", (peer,), link.connected
        if link.rtt_ms is not None:
            yield "econode_link_rtt_seconds", (peer,), link.rtt_ms / 1000
        yield "econode_link_frames_total", (peer, "in"), link.frames_in
        yield "econode_link_frames_total", (peer, "out"), link.frames_out
        yield "econode_link_bytes_total", (peer, "in"), link.bytes_in
        yield "econode_link_bytes_total", (peer, "out"), link.bytes_out
        yield "econode_link_drops_total", (peer,), link.drops
        yield "econode_link_queued_bytes", (peer,), link.queued_bytes
    for reason, count in sorted(node.transport.gossip_drops().items()):
        yield "econode_gossip_drops_total", (reason,), count
