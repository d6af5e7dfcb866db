"""What a server does for clients, without HTTP: transactions, tasks, event streams and its status."""
