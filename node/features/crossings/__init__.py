"""Cross-committee transfers, and tasks that are paid from another committee."""
