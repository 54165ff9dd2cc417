"""What peers copy from one another beside the ordered log: blobs and their own logs.

`blobs` fills `blob_store` from peers, and `file_transfers` fills `file_store`. Members sign
`receipts` for what they hold. Log entries go outbox -> peer_logs -> log_backlog -> the ledger.
"""
