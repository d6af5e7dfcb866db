"""The REST API of a node. It translates between HTTP and the services of `edgora.node`, and holds no business rules.

All routes and middleware belong here. The bodies of requests and responses are defined in `wire.rest`.
A new route goes into the router of its resource. Its docstring is published in the OpenAPI document.

A request passes `cors`, `ingress` and `http_methods`, in this order, before it reaches its router.
"""
