"""Market data: prices, halts, anomalies, and the variables that a committee agrees on."""
