"""The errors that callers see.

EdgoraError
|-- Refused          the caller's input is wrong; the error names the field, the value and the fix; 4xx
|   |-- WireError        bytes that are not a canonical structure
|   |-- BadSignature     the signature is malformed or from the wrong signer
|   |-- Forbidden        the request comes from a web page of another origin
|   |-- TooLarge         over a limit
|   |-- NotFound         the resource does not exist, or no longer exists
|   |   `-- NoRoute          the path itself is unknown
|   |-- Conflict         the request conflicts with existing state
|   |-- TooMany          a rate or pool limit; retry_after_s says when to retry
|   |-- OverBudget       `max_cost` does not cover the next task, which was not signed
|   |-- DepositShort     the deposit does not cover the next task, and there is no faucet
|   |-- DoesNotFit       no server takes a task with this much fuel, memory, output or files
|   |-- NotANode         something other than a node has refused the request
|   |-- NoSource         the server that was named for the input cannot take it
|   |-- NoRuntime        no server has the task's runtime
|   `-- RuleRefused      the ledger executed the transaction and refused it; carries the receipt's code
|-- Unavailable      this node cannot serve the request now, but another node may; 503
|   |-- NoAnswer         the node does not answer
|   |-- NoQuorum         too few validators answer each other
|   |-- NoServers        too few servers sell
|   |   `-- NoLiveRuntime    none of those that sell has the task's runtime
|   |-- OldRules         the consortium has not yet reached the rules under which this release runs tasks
|   |-- NoSpace          its disk, or its quota for files, is full; 507
|   `-- Unknown          a timeout left the outcome unknown; send the identical bytes again; 504
`-- Broken           an internal failure (diverged state, failed fsync, corrupt file); the process stops

The API returns errors as problem+json (RFC 9457), with their `code`. The CLI exits with 2 for Refused, else with 1.

Code chooses by an error's class, or by its `rule`. A class without a `code` of its own is raised by the client only.
"""

import copyreg
from typing import Any, ClassVar

from edgora.wire.urls import redact


class EdgoraError(Exception):
    """The base class of the errors in this module.

    `detail` says in one sentence what is wrong, and with which value. `fix` says what to do. `field` names the wrong
    input. Errors can be pickled, so that a worker process can raise them in its parent. URLs in both
    texts lose their passwords and keys, because errors are printed, logged and served.
    """

    code: ClassVar[str] = "internal"
    status: ClassVar[int] = 500

    def __init__(self, detail: str, *, field: str | None = None, fix: str | None = None) -> None:
        self.detail = redact(detail)
        self.field = field
        self.fix = fix and redact(fix)
        super().__init__(self.detail)

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling calls the class with only `detail`. That fails for subclasses that require more.
        return copyreg.__newobj__, (type(self), *self.args), vars(self)  # type: ignore[attr-defined]


class Refused(EdgoraError):
    code = "bad_request"
    status = 400


class WireError(Refused):
    code = "bad_encoding"


class BadSignature(Refused):
    code = "bad_signature"
    status = 401


class Forbidden(Refused):
    code = "forbidden"
    status = 403


class TooLarge(Refused):
    code = "too_large"
    status = 413


class NotFound(Refused):
    code = "not_found"
    status = 404


class NoRoute(NotFound):
    pass


class Conflict(Refused):
    code = "conflict"
    status = 409


class TooMany(Refused):
    code = "too_many"
    status = 429

    def __init__(self, detail: str, *, retry_after_s: int, field: str | None = None, fix: str | None = None) -> None:
        super().__init__(detail, field=field, fix=fix)
        self.retry_after_s = retry_after_s


class OverBudget(Refused):
    pass


class DepositShort(Refused):
    pass


class DoesNotFit(Refused):
    pass


class NoRuntime(Refused):
    pass


class NotANode(Refused):
    pass


class NoSource(Refused):
    pass


class RuleRefused(Refused):
    """`rule` is the name of the receipt's code, e.g. VOUCHER_SHORT."""

    code = "rule_refused"
    status = 422

    def __init__(self, detail: str, *, rule: str, field: str | None = None, fix: str | None = None) -> None:
        super().__init__(detail, field=field, fix=fix)
        self.rule = rule


class Unavailable(EdgoraError):
    code = "unavailable"
    status = 503


class NoAnswer(Unavailable):
    pass


class NoQuorum(Unavailable):
    pass


class NoServers(Unavailable):
    pass


class NoLiveRuntime(NoServers):
    pass


class OldRules(Unavailable):
    pass


class NoSpace(Unavailable):
    code = "no_space"
    status = 507


class Unknown(Unavailable):
    code = "unknown"
    status = 504


class Broken(EdgoraError):
    code = "broken"
