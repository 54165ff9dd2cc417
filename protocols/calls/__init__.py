"""Prepaid calls: tabs, messages, both sides' accounts, and routing.

docs/protocol-calls.md is the specification.
"""
