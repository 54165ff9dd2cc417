"""Search of notes by meaning, with an embedding model that runs in a worker process.

`model` installs the model in the node's data directory. `service` sends new notes to the worker
(`job`, `encoder`), and stores their embeddings through `vectors`. For a search, the worker returns
the notes nearest to the question, and the feature `memory` merges them with its matches by words.
"""
