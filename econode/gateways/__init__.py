"""Gateways between a node and other agent protocols, MCP and A2A. Each needs its own extra."""
