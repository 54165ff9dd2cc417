"""Preserves identity in an encoded value: an object that appears several times stays one object.

Its first occurrence is `["shared", number, tree]`, and each later one `["again", number]`. A part
marked `Unchecked`, which checkers skip, has its own numbers, so that it cannot supply the content
of a checked part.

A value is encoded as a tree of nested lists (`tree.py`), and may come from an untrusted seller. A
checker runs the same function again and compares the two encodings.
"""

from collections.abc import Container

from econode.values.tree import Tree, make_unsendable

_NODE_BYTES = 16
_GROWTH_MAX = 8
_GROWTH_SLACK_BYTES = 1 << 24
"""With its repeated objects written out, a value may grow to `_GROWTH_MAX` times its size plus this
many bytes.

The limit is needed because hashing, printing and copying the value cost time for each occurrence of
an object.
"""


def mark_shared(tree: Tree, repeated: Container[int]) -> Tree:
    """Rewrite a tree so that each node whose `id` is in `repeated` is written out only once, and
    referred to by number afterwards. Raises Unsendable."""
    scope_by_node: dict[int, Tree] = {}

    def mark(node: Tree, scope: Tree, numbers: dict[int, int]) -> Tree:
        if type(node) is not list:
            return node
        if id(node) in numbers:
            return ["again", numbers[id(node)]]
        if node[0] == "unchecked":
            return ["unchecked", mark(node[1], node, {})]
        marked = [mark(part, scope, numbers) for part in node]
        if id(node) not in repeated:
            return marked
        if scope_by_node.setdefault(id(node), scope) is not scope:
            raise make_unsendable("an object that is both inside and outside an Unchecked")
        return ["shared", numbers.setdefault(id(node), len(numbers)), marked]

    tree = mark(tree, None, {})
    if is_inflated(tree):
        raise make_unsendable("a value that holds the same large object so many times")
    return tree


def is_inflated(tree: Tree) -> bool:
    """Whether a tree would be far larger with its repeated objects written out."""
    repeated_bytes = 0

    def measure(node: Tree, sizes: dict[str, int]) -> int:
        nonlocal repeated_bytes
        if type(node) is not list:
            return _NODE_BYTES + (len(node) if isinstance(node, str | bytes | memoryview) else 0)
        if node[0] == "again":
            repeated_bytes += sizes[hex(node[1])]
            return _NODE_BYTES + sizes[hex(node[1])]
        inner = {} if node[0] == "unchecked" else sizes
        size = sum(measure(part, inner) for part in node)
        if node[0] == "shared":
            sizes[hex(node[1])] = min(size, 1 << 62)
        return size

    total = measure(tree, {})
    return total > _GROWTH_SLACK_BYTES + _GROWTH_MAX * (total - repeated_bytes)
