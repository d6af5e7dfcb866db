"""The REST API of a node. It translates between HTTP and the services of `edgora.node`, and holds no business rules.

All routes and middleware belong here. The bodies of requests and responses are defined in `wire.rest`.
A new route goes into the router of its resource. Its docstring is published in the OpenAPI document.

app           assembles middleware, routers and the OpenAPI document

Middleware, in the order in which a request passes it:

cors          CORS headers for the allowed web origins
ingress       rate limits, and reading the whole body
fast_path     answers the three requests of a typical task without FastAPI
http_methods  HEAD on every GET path, and the `Allow` header

Routers:

tasks         a UE's tasks and its account
bulk          inputs, modules, results and logs
events        the stream of ledger events
market        platform information, status, servers, allocation rounds and batches
work          work rounds
ledger        blocks, proofs, state and the replica's history
tx            submitting signed transactions
operations    health, metrics, UE positions and the faucet

Used by several of these:

parameters    path and query parameters
problems      error responses
traffic       limits on the bytes in flight
uploaders     who sent an upload
"""
