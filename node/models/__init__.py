"""Language models: sells those of an OpenAI-compatible server, and buys them through OpenAI's and
Anthropic's APIs.

On the buying node, `handlers` translates a request into the chat form, `service` sends it to a
seller through the feature `calls`, and the answer is converted back into the client's API. On the
selling node, `shelf` holds the offers, `forwarding` filters the request, `upstream` passes it to
the model server, and `reading` relays the answer and counts its tokens.

`judging` rates the answers that this node buys, and `panels` has several models answer together.
"""
