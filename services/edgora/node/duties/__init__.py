"""Duties: the background jobs that a server performs for the market, one module per duty."""
