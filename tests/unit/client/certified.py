"""What a quorum certified of a ledger's state, as nodes prove it to clients."""

from collections.abc import Mapping, Sequence

from edgora.client.keys.trust import hex0x, unhex
from edgora.crypto.sign import SigningKey
from edgora.ledger.execution.proofs import prove_value, prove_values
from edgora.ledger.execution.state_tree import FrozenState, StateTree
from edgora.market.model.records import Account, Server
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Certificate, Header, Phase, Vote
from edgora.wire.ledger.members import Handover, Member, epoch_hash
from edgora.wire.market.state_records import account_key, server_key, terms_key
from edgora.wire.market.transactions import Advert, VoucherPart
from support.platforms.consortium import Consortium

WORLD = Consortium()


def validators(epoch: int) -> list[SigningKey]:
    """In each epoch the oldest of the four is replaced. Epoch e ends at height e + 1."""
    return [SigningKey.derived(f"validator {number}") for number in range(epoch, epoch + 4)]


def certificate(last: Header) -> Certificate:
    """Of this header, by a quorum of its epoch."""
    vote = Vote(Phase.COMMIT, last.epoch, 3, last.height, last.hash)
    signatures = tuple(key.sign(vote.digest(WORLD.domain)) for key in validators(last.epoch)[1:])
    return Certificate(vote, 0b1110, signatures)


def handover(ended: int) -> Handover:
    """How an epoch ended."""
    keys = enumerate(validators(ended + 1), ended + 1)
    members = tuple(Member(key.address, number, b"link key", "node:1") for number, key in keys)
    empty, named = bytes(32), epoch_hash(ended + 1, ended + 2, members)
    header = Header(ended, ended + 1, empty, empty, 0, 0, empty, empty, 0, named, 1, bytes(20))
    return Handover(header, certificate(header), members)


def epoch_info(number: int, proof: Handover | None = None) -> rest.EpochInfo:
    """What a node says of a later epoch."""
    return rest.EpochInfo(
        epoch=number,
        first_height=number + 1,
        validators=[hex0x(key.address) for key in validators(number)],
        validators_hash=hex0x(bytes(32)),
        params_hash=hex0x(bytes(32)),
        quorum=3,
        handover=hex0x(encode(proof or handover(number - 1))),
    )


def signed(
    state: Mapping[bytes, bytes], height: int = 5, epoch: int = 0
) -> tuple[FrozenState, list[Header], Certificate]:
    """A state, the header that names it, and the signatures of a quorum."""
    frozen = StateTree(state).freeze()
    empty = bytes(32)
    header = Header(epoch, height + 1, empty, empty, 0, height, frozen.root, empty, 0, empty, 1, bytes(20))
    return frozen, [header], certificate(header)


def record(server: rest.Server) -> Server:
    """The ledger's record of a server that a node describes so."""
    told = server.advert
    advert = told and Advert(
        told.speed, told.capacity, told.slots, told.ask, told.uplink, int(told.forward), told.until_ms
    )
    meta_hash = unhex(server.meta_hash)
    return Server(
        server.id,
        unhex(server.signer),
        meta_hash,
        registered=True,
        advert=advert,
        fit=server.live,
        credit=server.credit,
    )


def state_of(servers: Sequence[rest.Server]) -> dict[bytes, bytes]:
    """The records of these servers. Those of the genesis that are left out have no advert."""
    records = {s.id: Server(s.id, s.signer, s.meta_hash) for s in WORLD.genesis.servers}
    records |= {server.id: record(server) for server in servers}
    terms = {terms_key(s.id): encode(rest.terms_of(s.advert.terms)) for s in servers if s.advert and s.advert.terms}
    return {server_key(number): encode(known) for number, known in records.items()} | terms


def listed(servers: Sequence[rest.Server], height: int = 5, epoch: int = 0) -> rest.ServerList:
    """The servers with their proof."""
    state = state_of(servers)
    frozen, *certified = signed(state, height, epoch)
    proof = prove_values(frozen, state, *certified)
    return rest.ServerList(items=list(servers), height=height, time_ms=900, proof=hex0x(encode(proof)))


def account(ue: bytes, *, spent: int = 0, reserved: int = 0, voucher: VoucherPart | None = None) -> rest.StateValue:
    """What the ledger knows of a UE's account, with its proof."""
    key = account_key(ue)
    return value({key: encode(Account(ue, 10**18, spent, reserved, voucher=voucher).to_wire())}, key)


def value(state: Mapping[bytes, bytes], key: bytes, height: int = 5, epoch: int = 0) -> rest.StateValue:
    """The answer to a certified read."""
    frozen, *certified = signed(state, height, epoch)
    proof = prove_value(frozen, key, *certified)
    return rest.StateValue(
        key=hex0x(key),
        value=hex0x(state[key]) if key in state else None,
        read="certified",
        height=height,
        age_ms=0,
        state_root=hex0x(frozen.root),
        proof=hex0x(encode(proof)),
    )
