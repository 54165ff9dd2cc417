"""Defines the request and response types that are shared across the node's local HTTP API.

They belong to no single feature, and are quick to import.
"""
