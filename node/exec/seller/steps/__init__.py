"""The seller's part of steps and workspaces."""
