"""Measures how quickly an agent is hired, beside an actor of Ray and a server of A2A's SDK."""
