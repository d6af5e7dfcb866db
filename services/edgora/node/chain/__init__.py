"""What a server does with the contract: it registers, attests events, pays batches and relays exits."""
