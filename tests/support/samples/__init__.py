"""What a user would bring: models, policies, functions and traders."""
