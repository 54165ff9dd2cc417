"""Simulates sellers' queues with the rules of `protocols.exec`, on a virtual clock."""
