"""The Protocols through which a node does I/O: consensus, store, chain, bus, runner, clock, transport and more."""
