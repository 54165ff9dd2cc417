"""The proxy of containers that may use the network."""
