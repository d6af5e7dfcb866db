"""The gateway: plain REST on the user's side. It holds their key, and seals, pays and checks with the SDK.

A request passes `access`, its body goes to the `spool`, and its `work` runs as one of the `jobs`, within the `budget`.
`routes` and `job_routes` have the gateway's own protocol, and `inference`, `embeddings` and `generation` those of others.
`server` joins them.
"""
