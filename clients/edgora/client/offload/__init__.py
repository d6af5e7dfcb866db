"""`Client.offload`: a function that runs at home or on a server, wherever each call is expected to end first.

Start with `calls`, which runs one call. `estimates` predicts its times, `pacing` spaces the trials, and `remote` keeps
the channel. Home is always right: an answer is used only if the function is as it was sent (`versions`), the call has
had no other effect (`reports`), and that server has agreed with home before (`comparing`).
`real_device` lets a policy of the city choose the place.
"""
