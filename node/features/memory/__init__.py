"""Memory: signed notes in spaces that several owners share, and that each searches at home."""
