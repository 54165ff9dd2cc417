"""Monitors a node: its metrics, alarms and traces, and the evidence that it has seen of other nodes
cheating."""
