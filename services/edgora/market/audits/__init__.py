"""Whether a result is right: filings, the draw of auditors, and verdicts (market.md 5)."""
