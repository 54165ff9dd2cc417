"""The requests and responses of the local API that both the node and this client decode."""
