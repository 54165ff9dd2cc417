"""Values that Python's JSON parser can return, including those that other parsers refuse."""

from hypothesis import strategies as st

_TEXTS = st.text(max_size=5) | st.just("\ud800")
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.just(10**400) | _TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(_TEXTS, inner, max_size=3),
    max_leaves=8,
)
