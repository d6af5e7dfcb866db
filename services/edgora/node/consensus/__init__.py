"""The consensus half: it steps the replica, performs its effects, and serves the API half over a socket."""
