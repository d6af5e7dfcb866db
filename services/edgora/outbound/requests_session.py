"""A `requests.Session` that follows the rule, for libraries that take one, such as OpenTelemetry's exporter."""

import io
import ssl
from typing import Any, cast

import httpx2
import requests
from requests.adapters import BaseAdapter

from edgora.outbound.clients import Transport, describe, http_client
from edgora.outbound.environment import accept_private_authorities


def requests_session() -> requests.Session:
    """Return a session that reads each reply whole. Its `verify` and `cert`, if they name files, are honoured."""
    session = requests.Session()
    session.trust_env = False
    adapter = _Adapter()
    for scheme in ("http://", "https://"):
        session.mount(scheme, adapter)
    return session


class _Adapter(BaseAdapter):
    _http: httpx2.Client | None = None

    def send(self, request: requests.PreparedRequest, *_: Any, **options: Any) -> requests.Response:
        url = request.url or ""
        try:
            if self._http is None:
                self._http = http_client(transport=Transport(tls=_own_context(options["verify"], options["cert"])))
            reply = self._http.request(
                request.method or "GET",
                url,
                content=cast("bytes | None", request.body),
                headers=cast("dict[str, str]", dict(request.headers)),
                timeout=options["timeout"],
            )
        except (httpx2.HTTPError, httpx2.InvalidURL) as error:
            raise requests.ConnectionError(describe(error, url)) from None
        response = requests.Response()
        response.status_code, response.reason = reply.status_code, reply.reason_phrase
        response.request, response.raw = request, io.BytesIO(reply.content)
        response.headers.update(reply.headers)
        return response

    def close(self) -> None:
        if self._http is not None:
            self._http.close()
            self._http = None


def _own_context(verify: bool | str, cert: str | tuple[str, str] | None) -> ssl.SSLContext | None:
    """Return a context with the session's own authority or client certificate, or None if it has neither."""
    if not isinstance(verify, str) and cert is None:
        return None
    context = ssl.create_default_context(cafile=verify if isinstance(verify, str) else None)
    if isinstance(verify, str):
        accept_private_authorities(context)
    if cert is not None:
        context.load_cert_chain(*([cert] if isinstance(cert, str) else cert))
    return context
