"""The worker process for searching notes by meaning: it turns texts into embedding vectors, and
keeps the vectors of all notes in memory to compare them with a question.

Each call takes and returns MessagePack. A vector is stored as one signed byte for each dimension.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

_CHUNK_VECTORS = 2048
_NICENESS = 5


class _VectorIndex:
    def __init__(self, folder: str, pools_first: bool) -> None:
        from node.memory.meaning.encoder import Encoder

        self._encoder = Encoder(Path(folder), pools_first)
        self._chunks_by_author: dict[int, list[tuple[Any, ...]]] = {}
        """The vectors of each author's notes, in chunks. A chunk is three parallel arrays: ids,
        vectors and their norms. New vectors go into the last chunk.
        """

    def embed(self, texts: list[str]) -> list[bytes]:
        """Embed texts. An empty text gets an empty vector: such a note is never found by
        meaning."""
        vectors = self._encoder.encode(texts)
        scaled = vectors * (127 / abs(vectors).max(1, keepdims=True))
        pairs = zip(texts, scaled.round().astype("int8"), strict=True)
        return [vector.tobytes() if text else b"" for text, vector in pairs]

    def hold(self, rows: list[tuple[int, int, bytes]]) -> None:
        """Keep vectors, given as (id, author, vector)."""
        import numpy

        for author in {author for _, author, vector in rows if vector}:
            author_rows = [
                (id_, vector) for id_, owner, vector in rows if owner == author and vector
            ]
            data = b"".join(vector for _, vector in author_rows)
            vectors = numpy.frombuffer(data, "int8").reshape(len(author_rows), -1)
            norms = numpy.linalg.norm(vectors.astype("float32"), axis=1)
            columns: Any = numpy.array([id_ for id_, _ in author_rows]), vectors, norms
            chunks = self._chunks_by_author.setdefault(author, [])
            if chunks:
                columns = tuple(map(numpy.concatenate, zip(chunks.pop(), columns, strict=True)))
            for start in range(0, len(columns[0]), _CHUNK_VECTORS):
                chunks.append(
                    tuple(column[start : start + _CHUNK_VECTORS].copy() for column in columns)
                )

    def retain(self, ids: list[int]) -> None:
        """Keep only the vectors with these ids."""
        import numpy

        live = numpy.array(ids, "int64")
        self._chunks_by_author = {
            author: list(self._filter_chunks(author, live)) for author in self._chunks_by_author
        }

    def find(
        self, question: str, authors: list[int], among: list[int] | None, count: int
    ) -> list[tuple[int, float]]:
        """For each of `authors`, return the `count` vectors most similar to the question, as (id,
        cosine similarity). If `among` is given, only vectors with those ids are considered.
        """
        import numpy

        query_vector = self._encoder.encode([question])[0]
        allowed_ids = None if among is None else numpy.array(among, "int64")
        matches: list[tuple[int, float]] = []
        for author in self._chunks_by_author.keys() & authors:
            scored = [
                (ids, vectors.astype("float32") @ query_vector / norms)
                for ids, vectors, norms in self._filter_chunks(author, allowed_ids)
            ]
            if scored:
                ids, cosines = map(numpy.concatenate, zip(*scored, strict=True))
                best = numpy.argpartition(-cosines, min(count, len(ids)) - 1)[:count]
                matches += zip(ids[best].tolist(), cosines[best].tolist(), strict=True)
        return matches

    def _filter_chunks(self, author: int, ids: Any) -> Iterator[tuple[Any, ...]]:
        """Yield the author's non-empty chunks, reduced to these `ids` unless that is None."""
        import numpy

        for chunk in self._chunks_by_author[author]:
            if ids is None or (mask := numpy.isin(chunk[0], ids)).all():
                yield chunk
            elif mask.any():
                yield tuple(column[mask] for column in chunk)


_index: _VectorIndex | None = None


def serve(data: bytes) -> bytes:
    """Run one call, encoded as [method, arguments]. The first call must be `load`."""
    global _index
    method, arguments = msgspec.msgpack.decode(data)
    if method != "load":
        return msgspec.msgpack.encode(getattr(_index, method)(*arguments))
    # Use one thread, at low priority. The libraries read these variables when they are imported.
    os.environ.update(OPENBLAS_NUM_THREADS="1", OMP_NUM_THREADS="1", TOKENIZERS_PARALLELISM="false")
    os.nice(_NICENESS)
    _index = _VectorIndex(*arguments)
    return msgspec.msgpack.encode(None)
