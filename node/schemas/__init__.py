"""Requests and responses of the local API that belong to no single feature. Quick to import."""
