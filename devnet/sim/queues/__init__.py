"""Simulates sellers' queues with the rules of `protocols.runs`, on a virtual clock."""
