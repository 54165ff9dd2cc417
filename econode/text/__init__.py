"""Reads quantities as people type them, and makes foreign text safe to show."""
