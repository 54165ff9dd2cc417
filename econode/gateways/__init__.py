"""Gateways that connect a node to the AI agent protocols MCP and A2A. Each needs its own optional
dependencies (a pip extra)."""
