"""Registers the services, the API handlers and the metrics that store and transfer the large files
that tasks use as inputs and results.
"""

from node.feature import Feature, Metric
from node.network.replication.recipients import open_book
from node.services.deliveries import Deliveries
from node.services.files import FileReplicator, Files
from node.services.task_privacy import TaskParties, TaskRecorder
from node.tasks.files.handlers import FileHandlers
from node.tasks.files.service import FileService

FEATURE = Feature(
    handlers=FileHandlers,
    stores=(lambda home: open_book(home.path),),
    per_node=(Files, FileService, TaskParties),
    per_committee=(FileReplicator, Deliveries, TaskRecorder),
    metrics=(
        Metric("econode_file_store_bytes", "gauge", (), "Bytes of the files that tasks name."),
        Metric("econode_file_received_bytes_total", "counter", (), "Bytes of files from peers."),
        Metric("econode_file_sent_bytes_total", "counter", (), "Bytes of files sent to peers."),
    ),
    works_light=True,
)
