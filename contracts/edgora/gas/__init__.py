"""Gas costs of the contract's functions, measured on anvil and compared with the papers and with other projects."""
