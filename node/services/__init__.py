"""Services that the local API and the features share: ordering operations, proofs, views."""
