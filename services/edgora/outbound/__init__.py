"""The one rule for all HTTP that Edgora sends (clusters.md).

Proxies and private certificate authorities come from the environment, this machine is never reached through a proxy,
a reply has a size limit, and a failure names its cause and cure. `wire.urls` keeps passwords and keys out of messages.

environment       which proxy and which authorities apply to a URL
clients           httpx2 clients and transports that follow the rule; nothing else builds one
npm               downloads a package of the npm registry
requests_session  the same as a `requests.Session`, for libraries that take one
"""
