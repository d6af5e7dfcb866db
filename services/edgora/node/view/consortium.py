"""Builds the resource /v1/consortium from the market's state."""

from edgora.market.model.execution import Execution
from edgora.market.model.records import Server
from edgora.market.tasks import permits, preference
from edgora.node.view.resources import build
from edgora.wire import rest


def consortium_resource(execution: Execution, *, can_vote: bool) -> rest.Consortium:
    wallets = [record.subject for record in execution.state.permits.values() if isinstance(record.subject, bytes)]
    bonded = (server for server in execution.state.servers.values() if server.registered and not server.leaving)
    return rest.Consortium(
        can_vote=can_vote,
        quorum=execution.q,
        anybody=_permit(rest.Permit, execution, None, allowed=permits.is_open(execution)),
        wallets=[
            _permit(rest.WalletPermit, execution, wallet, allowed=permits.decision(execution, wallet), wallet=wallet)
            for wallet in wallets
        ],
        sellers=[_seller(execution, server) for server in bonded if execution.validator_index(server.id) is None],
        preference=build(rest.Preference, preference.in_force(execution)),
        preference_votes={
            str(server): build(rest.Preference, vote) for server, vote in preference.open_votes(execution).items()
        },
    )


def _seller(execution: Execution, server: Server) -> rest.SellerPermit:
    endorsement = execution.state.endorsements.get(server.id)
    return _permit(
        rest.SellerPermit,
        execution,
        server.id,
        allowed=permits.may_sell(execution, server.id),
        server=server.id,
        signer=server.signer,
        decision=permits.decision(execution, server.id),
        wallet=endorsement and endorsement.wallet,
    )


def _permit[P: rest.Permit](kind: type[P], execution: Execution, subject: int | bytes | None, **fields: object) -> P:
    votes = permits.open_votes(execution, subject)
    votes_for, votes_against = ([voter for voter in votes if votes[voter] == side] for side in (True, False))
    return build(kind, votes_for=votes_for, votes_against=votes_against, **fields)
