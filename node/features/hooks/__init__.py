"""Webhooks: delivering a committee's events to URLs of the node's owner."""
