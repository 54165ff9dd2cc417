"""The signed records by which nodes find each other, and the transfer of blobs between them."""
