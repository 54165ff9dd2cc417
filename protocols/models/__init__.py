"""The list of a seller's language models, and the choice of a server for each request."""
