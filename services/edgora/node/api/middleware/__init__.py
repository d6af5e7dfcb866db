"""What every request passes before its route: limits, CORS, methods, and errors as problem documents."""
