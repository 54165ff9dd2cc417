"""Defines the request and response types that are shared across the node's local HTTP API.

They belong to no single feature, and are quick to import. Each is a frozen struct that maps
directly to JSON: PeerIds as text, digests as lower case hex, credits as integers, times in
milliseconds. The classes in `node/services/` build the responses.
"""
