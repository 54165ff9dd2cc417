"""Monitoring: metrics, alarms, traces, and the evidence that a node has seen."""
