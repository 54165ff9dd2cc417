"""Data that peers copy from each other outside consensus: blobs, files and peers' own logs.

A blob is a task's input or result. `blobs` fetches blobs from peers into `blob_store`, and
`file_transfers` fetches large files into `file_store`. Members sign `receipts` for the blobs that
they store. Items for the node's own log wait in `outbox`; `peer_logs` signs and gossips them, and
writes all peers' entries to the ledger through `log_backlog`.
"""
