"""Offers: the capabilities that this node sells, and the agents that run them."""
