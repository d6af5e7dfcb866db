"""The two clients have the same operations."""

import inspect

from edgora import AsyncClient, Client


def test_both_clients_have_the_same_arguments_and_words() -> None:
    def offered(client: type) -> dict[str, object]:
        return {
            name: (method.__doc__, [(p.name, p.kind, p.default) for p in inspect.signature(method).parameters.values()])
            for name, method in inspect.getmembers(client, callable)
            if not name.startswith("_") and name not in {"executor", "close", "aclose"}
        }

    assert offered(Client) == offered(AsyncClient)
