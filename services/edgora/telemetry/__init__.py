"""Metrics, traces and logs. Only composition roots import this package."""
