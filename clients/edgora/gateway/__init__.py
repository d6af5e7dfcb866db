"""The gateway: plain REST on the user's side. It holds their key, and seals, pays and checks with the SDK.

A request passes `access`, its body goes to the `spool`, and its `work` runs as one of the `jobs`, within the `budget`.
`routes` has the gateway's own protocol, `inference` and `embeddings` those of others. `server` joins them.
"""
