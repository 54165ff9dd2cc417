"""Handlers of the core routes of the local API. Features have their own."""
