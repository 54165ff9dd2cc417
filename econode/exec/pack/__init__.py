"""Stage 3: asks for the user's consent, and packs one `Parcel` for each candidate.

A parcel has the project, its packages, and an image or the user's system.
"""
