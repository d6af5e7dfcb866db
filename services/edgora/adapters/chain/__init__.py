"""`ports.chain` on EVM chains, in process or behind JSON-RPC, and deploying the contract there."""
