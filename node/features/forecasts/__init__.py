"""Forecasts of time, cost, risk and demand, from the log."""
