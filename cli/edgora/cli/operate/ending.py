"""`edgora consortium end`: vote for the end of a consortium, or ask for it (contracts.md 16)."""

from typing import TYPE_CHECKING

from edgora.cli.operate.server import FolderOption, HomeOption, OwnerKeyOption, RegisteredServer, open_server
from edgora.cli.options import LOCAL_RPC_URL, RpcUrl
from edgora.cli.output import CommandResult, cli_command, print_wrapped, progress
from edgora.cli.use.payments import YesFlag, format_time
from edgora.wire.errors import Conflict, Refused, RuleRefused
from edgora.wire.ledger.blocks import quorum

if TYPE_CHECKING:
    from edgora.ports.chain import EndView


_PERIOD_S = 30 * 86_400
"""The contract's least time between two requests."""


@cli_command(needs_extra="node")
def consortium_end(
    home: HomeOption,
    folder: FolderOption = None,
    key: OwnerKeyOption = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: YesFlag = False,
) -> CommandResult:
    """Vote to end the consortium, or ask for the end of one that has stopped.

    A validator's own key votes. Once a quorum has voted within 30 days, a notice begins, after which all stakes are
    free. Any other server with a stake, or its owner, only asks: the notice begins if no quorum answers for 30 days.
    With --folder, this needs no running node.
    """
    with open_server(home, folder, key, rpc, require_owner=False) as server:
        contract, chain = server.contract, server.contract.chain
        before = _ending(server)
        validators = contract.run(chain.validators())
        is_signer = contract.address == server.record.signer
        needed, is_vote = quorum(len(validators)), is_signer and server.record.signer in validators
        if is_vote:
            print_wrapped(progress, f"a vote counts for 30 days and cannot be taken back; {needed} end the consortium")
        what = "vote to end the consortium" if is_vote else "ask for the end of the consortium"
        try:
            payment = contract.transact(what, "requestEnd", server.id, yes=yes)
        except RuleRefused as refused:
            raise _explained(server, before, refused) from None
        end = _ending(server)
        is_decided = bool(end.ends_at_s) and end.notice_at_s <= contract.run(chain.time_s())
        lines = [_decision(end)] if is_decided else [f"{end.votes} of the {needed} votes that begin the notice"]
        if end.ends_at_s and not is_decided:
            lines.append(_request(end))
        return contract.payment_result(
            payment, *lines, votes=end.votes, quorum=needed, decided=is_decided, ends_at_s=end.ends_at_s or None
        )


def _ending(server: RegisteredServer) -> "EndView":
    end = server.contract.run(server.contract.chain.ending())
    if end is None:
        raise Refused(
            "this contract is of release 0.7.0 or earlier and cannot end, so it keeps the last four validators' stakes",
            field="home",
            fix="take out what can come out: `edgora server withdraw`, and `unbond` for a server that is no validator",
        )
    return end


def _decision(end: "EndView") -> str:
    return f"the consortium ends at {format_time(end.ends_at_s)}; run `edgora server stake` then"


def _request(end: "EndView") -> str:
    return f"unless a quorum answers by {format_time(end.notice_at_s)}, it ends at {format_time(end.ends_at_s)}"


def _explained(server: RegisteredServer, end: "EndView", refused: RuleRefused) -> Exception:
    match refused.rule:
        case "EndingDecided":
            return Conflict(f"this is decided already: {_decision(end)}", field="home")
        case "ConsortiumTooEarly" if end.ends_at_s:
            return Conflict(f"the end has been asked for already: {_request(end)}", field="home")
        case "ConsortiumTooEarly":
            again = format_time(end.requested_at_s + _PERIOD_S)
            return Conflict("a quorum has answered the last request", field="home", fix=f"ask again from {again} on")
        case "ConsortiumBadStake":
            return Refused(f"server {server.id} has no stake", field="home", fix="ask as a server that has one")
        case "ConsortiumNotOwner":
            detail = (
                f"the key is neither that of server {server.id} nor that of its owner 0x{server.record.owner.hex()}"
            )
            return Refused(detail, field="key", fix="leave --key out")
    return refused
