"""The documents that found a consortium and describe its members."""
