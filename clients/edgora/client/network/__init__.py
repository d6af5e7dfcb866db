"""Requests to nodes: the steps that a flow yields, failover, hedging and connections."""
