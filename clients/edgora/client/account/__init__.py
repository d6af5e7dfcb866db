"""A user's standing on a platform: what is known of it, what an order would cost, deposits and exits."""
