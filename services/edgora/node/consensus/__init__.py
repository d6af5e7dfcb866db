"""The consensus process: it steps the replica, performs its effects, and serves the API process over a socket."""
