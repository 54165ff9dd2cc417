"""Declarations of the local API's routes, for the server and its clients. Quick to import."""
