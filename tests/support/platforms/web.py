"""HTTP for tests: `web.get(url)`, or `with web.client(base_url=url) as http`. No pytest in here.

A request has no timeout, which a busy machine could reach. The test's own limit ends one that hangs (`patience.py`).
"""

from functools import partial

import httpx2

_SETTINGS = {
    "timeout": None,
    "trust_env": False,
    "limits": httpx2.Limits(max_keepalive_connections=0),  # a server may close an idle one just as it is used again
}
client = partial(httpx2.Client, **_SETTINGS)
async_client = partial(httpx2.AsyncClient, **_SETTINGS)

_shared = client()
get, post, put = _shared.get, _shared.post, _shared.put
