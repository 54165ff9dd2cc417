"""The commands that give programs and AI agents access to the node: `token`, `mcp` and `a2a`."""
