"""`Client.offload`: a function that runs at home or on a server, wherever each call is expected to end first.

Start with `calls`, which runs one call. `estimates` predicts its times, and `remote` keeps the channel.
"""
