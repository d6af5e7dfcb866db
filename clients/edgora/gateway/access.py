"""Who may use the gateway."""

from starlette.types import ASGIApp

from edgora.adapters.net.access import Access, GuardMiddleware
from edgora.gateway.problems import problem_of, problem_response
from edgora.gateway.settings import TOKEN_VARIABLE, GatewaySettings
from edgora.web.own_hosts import ORIGINS_VARIABLE, OwnHosts


class AccessMiddleware(GuardMiddleware):
    """The guards, with a gateway's settings and its forms of errors."""

    def __init__(self, app: ASGIApp, *, settings: GatewaySettings) -> None:
        fix = f"call 127.0.0.1, or start the gateway with --name NAME and {TOKEN_VARIABLE}"
        access = Access(
            hosts=OwnHosts("gateway", fix, settings.names, bool(settings.token), settings.origins),
            origin_fix=f"if the page is yours, start the gateway with its address in --origin or {ORIGINS_VARIABLE}",
            token_variable=TOKEN_VARIABLE,
            token=settings.token,
            public_paths=("/readyz",),
        )
        super().__init__(app, access=access, refusal=lambda error, path: problem_response(problem_of(error), path))
