"""Stage 3: asks for the user's consent, and packs one `SellerPayload` for each candidate.

A payload has the project, its packages, and an image or the user's system.
"""
