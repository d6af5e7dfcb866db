"""The public platform in virtual time, with access to its parts."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import httpx2

from edgora.client import Wallet
from edgora.ports.runner import Runner
from edgora.testing import VirtualPlatform
from support.platforms.hosted import Hosted

SEED = int(os.environ.get("TEST_SEED", "0"))


class Virtual(VirtualPlatform, Hosted):
    """Takes the arguments of `SimulatedPlatform`."""

    def __init__(self, *, seed: int = SEED, **how: Any) -> None:
        super().__init__(seed=seed)
        self._how |= how

    def _install(self) -> None:
        """Tests choose what is installed: see `python_offered`."""

    @property
    def chain(self) -> Any:
        return self.simulated.chain

    @property
    def runners(self) -> list[Runner]:
        return self.simulated.runners

    @contextmanager
    def gateway(self, wallet: Wallet | None = None, **settings: Any) -> Iterator[httpx2.Client]:
        """Yield an HTTP client of a gateway with these settings."""
        with (
            self._gateway(wallet or self.wallet(), **settings) as url,
            httpx2.Client(base_url=url, timeout=None, trust_env=False) as http,
        ):
            yield http
