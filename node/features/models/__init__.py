"""Shared language models, which are sold as direct calls and billed by tokens.

The one feature here serves OpenAI's and Anthropic's APIs to buyers, and forwards their requests to
the model server of a seller.

It may import the groups `joining`, `tasks` and `calls`.
"""
