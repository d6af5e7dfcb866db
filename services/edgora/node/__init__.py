"""The software of one edge server: a consensus half that orders and stores, and an API half that follows and serves.

This package may import the cores (`ledger`, `market`, `compute`), `ports` and the layers below them. Adapters are
chosen by the modules that assemble a half; the driver, the duties and the code that serves clients must not import one.
`app` and `consensus_app` are the two processes. `api_node` assembles the API half from the `parts` of each room.
"""
