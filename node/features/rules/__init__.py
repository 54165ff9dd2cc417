"""Rules by vote, and allowances."""
