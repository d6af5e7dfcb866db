"""`ports.transport`: authenticated links between validators, over TLS or in memory."""
