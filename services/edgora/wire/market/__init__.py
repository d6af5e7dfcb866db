"""What goes into the market and what comes out: transactions, parameters, events and records (market.md)."""
