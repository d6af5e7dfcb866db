"""Making a consortium: keys, addresses, the genesis document, stakes and the contract."""
