"""The execution context of the market: its state, the current block, and the events of that block so far.

The only clock is `now_ms`, the time in the block's header. The other modules of this package consist of functions that
take an `Execution`. `machine` calls these functions in the right order.

A server's credit limits the fuel that it may hold; it starts at the parameter `credit0`. A seller is a live server in
the form that a round takes as input, a `LiveServer`. A task's source is the server that its input was uploaded to. To
file is to report to the ledger, and a draw decides whether a result is audited, and by whom.
"""

from collections.abc import Callable, Mapping

import msgspec
from msgspec.structs import astuple, replace

from edgora.crypto.sign import recover
from edgora.market.model.records import LAST_DRAW, Account, Server, Task, ValidatorSet
from edgora.market.model.rules import memory_weight, pair_ok, pair_value, room_of
from edgora.market.model.state import State
from edgora.wire.consortium.genesis import Genesis, work_params
from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.ledger.blocks import max_faulty, quorum
from edgora.wire.market import events, times
from edgora.wire.market.instances import LongLiveServer, LongOpenTask, WideOpenTask
from edgora.wire.market.terms import Terms, counting_engine, memory_mib
from edgora.wire.market.transactions import LiveServer, LongOffer, MarketParams, Offer, OfferFlag, OpenTask, TaskState
from edgora.wire.market.work import WorkParams
from edgora.wire.tasks.environments import approved_environments
from edgora.wire.tasks.runtimes import CLASSIC, ENVIRONMENT, UNKNOWN, RuntimeKind
from edgora.wire.units import Address
from edgora.wire.versions import RuleSet, rules_of

FORGIVE_MS = 600_000
"""A reduced credit is restored to `credit0` this long after it was last halved."""
BAN_MS = 600_000
"""For this long, a server gets no tasks from a source from which it failed to fetch an input."""
U48_MAX = 2**48 - 1


def check_params(params: MarketParams, validators: int) -> None:
    """Raises ValueError for parameters under which the market could not keep its promises."""
    min_file_ms = 10_000 * (max_faulty(validators) + 1)
    rules = (
        (params.file_ms >= min_file_ms, f"file_ms {params.file_ms} is below {min_file_ms} = 10,000 (f+1)"),
        (params.round_ms >= 1 and params.proposal_ms >= 1, "round_ms and proposal_ms must be at least 1"),
        (params.draw_ms >= 1 and params.audit_max_ms >= 1, "draw_ms and audit_max_ms must be at least 1"),
        (params.batch_ms >= 1 and params.margin_ms >= 4, "batch_ms must be at least 1, margin_ms at least 4"),
        (0 <= params.lambda_bps <= 10_000, f"lambda_bps {params.lambda_bps} is not within 0..10,000"),
        (0 <= params.floor_bps <= 10_000, f"floor_bps {params.floor_bps} is not within 0..10,000"),
        (0 <= params.audit_bps <= 10_000, f"audit_bps {params.audit_bps} is not within 0..10,000"),
        (1 <= params.auditors <= 64, f"auditors {params.auditors} is not within 1..64"),
        (0 < params.probe <= params.credit0 <= U48_MAX, "0 < probe <= credit0 < 2^48 does not hold"),
        (0 <= params.audit_pay < 2**64, "audit_pay must fit 64 bits"),
        (params.slack_ms >= 0 and params.keep_ms >= 0, "slack_ms and keep_ms must not be negative"),
        (0 <= params.gas_price < 2**32, "gas_price must fit 32 bits"),
        (params.exit_delay_s * 1000 > 2 * params.margin_ms, "exit_delay_s must be longer than two margins"),
    )
    for holds, message in rules:
        if not holds:
            raise ValueError(message)


def check_work_params(params: WorkParams) -> None:
    """Raises ValueError for work round parameters that are out of range."""
    rules = (
        (1 <= params.least <= params.mean <= params.greatest, "1 <= least <= mean <= greatest does not hold"),
        (100 <= params.pace_ms <= 86_400_000, f"pace_ms {params.pace_ms} is not within 100..86,400,000"),
        (10 <= params.tries_per_s <= 1_000_000, f"tries_per_s {params.tries_per_s} is not within 10..1,000,000"),
        (1 <= params.best_ppm < 2**32, "best_ppm must be at least 1 and fit 32 bits"),
        (max(params.greatest, params.fixed_gwei, params.line_gwei) < 2**32, "greatest and rewards must fit 32 bits"),
    )
    for holds, message in rules:
        if not holds:
            raise ValueError(f"work: {message}")


class Execution:
    """The state, parameters and current block that every market operation works on."""

    def __init__(self, genesis: Genesis, ledger_domain: Domain | None = None) -> None:
        """Create the genesis state. Simulations that sign in another EIP-712 domain pass it as `ledger_domain`."""
        self.genesis = genesis
        self.params = genesis.market
        """The market's parameters. `prefer` and `floor_bps` follow a quorum's vote (`tasks.preference`)."""
        self.genesis_validators = len(genesis.validators)
        """The number of validators in the genesis document."""
        check_params(self.params, self.genesis_validators)
        self.ledger_domain = ledger_domain or genesis.ledger_domain()
        self.market_domain = genesis.market_domain()
        self.recover: Callable[[bytes, bytes], Address] = recover
        """Returns who signed a digest. Virtual time, in which nobody forges, replaces it with a cheaper one."""
        self.chain_id = genesis.chain_id
        self.market_address = genesis.market_address
        self.work_params = work_params(genesis)
        """The parameters of work rounds, the races by proof of work to publish a batch; None if there are none."""
        if self.work_params is not None:
            check_work_params(self.work_params)
        self.genesis_id = genesis.id
        self.deployer = bytes(genesis.deployer)
        """The address that deployed the contract. Its deposit is the pool that pays the rewards of work rounds."""
        self.min_stake = genesis.min_stake_gwei * 10**9
        """The minimum stake of a server, in wei."""
        self.genesis_engine = genesis.engine
        self._engines: dict[str, str] | None = None
        self._classes: dict[str, str] = {}
        self.state = State(self.due_ms)
        self.recount_validators()
        self.now_ms = 0
        self.height = 0
        self.block_hash = bytes(32)
        self.proposer = b""
        """The address of the validator that proposed the current block."""
        self.version = genesis.version
        self.events: list[msgspec.Struct] = []
        for server in genesis.servers:
            self.state.put_server(Server(server.id, server.signer, server.meta_hash, credit=self.params.credit0))
        self.state.drain()  # the genesis state is not part of the first block's writes

    @property
    def version(self) -> int:
        """The version of the rules that apply to the current block (`wire.versions`). Setting it sets `rules`."""
        return self._version

    @version.setter
    def version(self, version: int) -> None:
        self._version = version
        self.rules: RuleSet = rules_of(version)

    @property
    def has_work_rounds(self) -> bool:
        return self.work_params is not None and self.rules.work_rounds

    @property
    def credit0(self) -> int:
        """The credit of a server without history: the parameter, unless a quorum has raised it."""
        raised = self.state.raised_credit
        return self.params.credit0 if raised is None else raised.credit

    def emit(self, event: msgspec.Struct) -> None:
        self.events.append(event)

    # ---- servers

    def server_of(self, address: bytes) -> Server | None:
        server_id = self.state.signers.get(address)
        return None if server_id is None else self.state.servers[server_id]

    def validator_of(self, address: bytes) -> Server | None:
        """The server that signs with this address; None unless that server is a validator."""
        server = self.server_of(address)
        return server if server is not None and self.validator_index(server.id) is not None else None

    def validator_index(self, server: int) -> int | None:
        """A server's validator index; None if it is not a validator. In the genesis set, the index is the server id."""
        electorate = self.state.validator_set
        if electorate is None:
            return server if server < self.genesis_validators else None
        record = self.state.servers.get(server)
        return electorate.addresses.index(record.signer) if record and record.signer in electorate.addresses else None

    def is_trusted(self, server: int) -> bool:
        """Whether a server is a validator or was admitted by a quorum. At most f of these together are faulty."""
        if self.validator_index(server) is not None:
            return True
        admission = self.state.admissions.get(server)
        return admission is not None and admission.admitted

    def counts(self, server: int) -> bool:
        """Whether a server's word counts towards f + 1. Anybody with a stake can register any number of the others."""
        return not self.rules.admission or self.is_trusted(server)

    def confirmations_needed(self, task: Task) -> int:
        """How many auditors must agree with the executor, so that an honest server is among them all."""
        assert task.executor is not None
        return self.f if self.counts(task.executor) else self.f + 1

    def set_validators(self, addresses: tuple[bytes, ...]) -> None:
        """Make `addresses` the validator set, starting with the current block."""
        if self.state.validator_set is None or self.state.validator_set.addresses != addresses:
            self.state.validator_set = ValidatorSet(addresses)
            self.state.placement_dirty = True  # other engines may count now
            self.recount_validators()

    def recount_validators(self) -> None:
        """Recompute the number of validators, the tolerated number of faulty ones `f`, and the quorum size `q`."""
        electorate = self.state.validator_set
        self.validators = self.genesis_validators if electorate is None else len(electorate.addresses)
        self.f = max_faulty(self.validators)
        self.q = quorum(self.validators)
        self._engines = None

    def is_live(self, server: Server) -> bool:
        """Whether the server may get new work."""
        return server.is_live(self.now_ms)

    def live(self) -> list[Server]:
        """The live servers, sorted by id."""
        return [server for server in self.state.servers.values() if self.is_live(server)]

    # ---- terms and engines

    def terms_of(self, server: Server) -> Terms:
        """The terms of a server that has an advert."""
        assert server.advert is not None
        return self.state.terms.get(server.id) or Terms.of_released(server.advert, self.genesis_engine)

    def put_terms(self, server: int, terms: Terms | None) -> None:
        self.state.terms.put(server, terms)
        self._engines = None

    def validator_terms(self) -> list[Terms | None]:
        """Each validator's newest terms. They count while it is away, so that a restart stops nobody's tasks."""
        terms = self.state.terms
        listed: list[Terms | None] = [terms[i] for i in terms.ordered() if self.validator_index(i) is not None]
        return listed + [None] * (self.validators - len(listed))

    def engines(self) -> Mapping[str, str]:
        """The engine of each runtime for which one counts."""
        if self._engines is None:
            listed = self.validator_terms()
            names = {CLASSIC, *(name for terms in listed if terms for name, _ in terms.runtimes)}
            found = {name: counting_engine(name, listed, self.genesis_engine) for name in sorted(names)}
            self._engines = {name: engine for name, engine in found.items() if engine is not None}
            self._classes = self._approved_classes(self._engines)
        return self._engines | self._classes if self._classes and self.rules.environments else self._engines

    def _approved_classes(self, engines: Mapping[str, str]) -> dict[str, str]:
        """The classes of approved environments that servers list, however few they are."""
        terms = self.state.terms
        return {
            name: name
            for environment in approved_environments(engines)
            for server in terms.ordered()
            for name, engine in terms[server].runtimes
            if name == engine and environment.has_class(name)
        }

    def kind_of(self, offer: Offer) -> RuntimeKind:
        """The kind of a task's runtime. To rules without environments, the name of one is like any unknown name."""
        kind = offer.runtime_kind
        return UNKNOWN if kind is ENVIRONMENT and not self.rules.environments else kind

    def cores_of(self, offer: Offer) -> int:
        return offer.cores if self.rules.several_cores else 1

    def holds(self, server: Server, offer: Offer) -> bool:
        """Whether a server with an advert allows a task of this size."""
        terms = self.terms_of(server)
        return terms.holds(offer) and terms.has_cores(self.cores_of(offer))

    def engine_of(self, task: Task) -> str:
        """The engine that an assigned task is bound to."""
        return task.run.engine or self.genesis_engine

    def can_run(self, server: Server, offer: Offer, engine: str | None) -> bool:
        """Whether a server with an advert has this engine for the offer's runtime, and allows a task of its size."""
        terms = self.terms_of(server)
        if not self.kind_of(offer).is_repeatable and not (terms.cores and self.counts(server.id)):
            return False  # its word is all that its user gets
        return engine is not None and terms.engine(offer.runtime) == engine and self.holds(server, offer)

    # ---- servers and tasks as the input of a round

    def is_long(self, offer: Offer) -> bool:
        """Whether a round must know more of this task than the rules before version 3 do."""
        return bool(self.state.terms) or isinstance(offer, LongOffer)

    def as_seller(self, server: Server) -> LiveServer:
        advert = server.advert
        assert advert is not None
        seller = LiveServer(
            server.id,
            advert.speed,
            advert.capacity,
            advert.slots,
            advert.ask,
            advert.uplink,
            advert.forward,
            server.credit,
            server.used,
        )
        if not self.state.terms:
            return seller
        seller = self.as_long_seller(seller)
        if seller.memory_mib:  # weights are shares of a room that may have grown since, so they can understate memory
            used = memory_weight(self.state.memory_used.get(server.id, 0), seller)
            if used > seller.used:
                return replace(seller, used=min(used, U48_MAX))
        return seller

    def as_long_seller(self, seller: LiveServer) -> LongLiveServer:
        if isinstance(seller, LongLiveServer):
            return seller
        terms = self.terms_of(self.state.servers[seller.id])
        # mypy cannot count the unpacked fields.
        return LongLiveServer(*astuple(seller), terms.fine_ask, terms.cores, terms.memory_mib)  # type: ignore[call-arg]

    def sellers(self) -> list[LiveServer]:
        return [self.as_seller(server) for server in self.live()]

    def as_open(self, task: Task, *, long: bool = False) -> OpenTask:
        """The task as a round sees it. Servers that are banned from its source or cannot run it count as excluded."""
        seen = self._as_open(task, long=long)
        if shunned := self.convicted_strangers():
            seen = self._preferably_without(seen, shunned)
        if self.rules.standings and task.reopened:  # this is its last attempt
            seen = self._preferably_without(seen, [server.id for server in self.live() if not self.counts(server.id)])
        return seen

    def convicted_strangers(self) -> list[int]:
        """The servers that are last for a lost audit, and neither validators nor admitted. A task rather waits."""
        standings = self.state.standings
        return [
            server
            for server in standings.ordered()
            if standings[server].cause == "LOST_AUDIT" and standings[server].until_ms > self.now_ms
            if not self.counts(server)
        ]

    def _preferably_without(self, task: OpenTask, servers: list[int]) -> OpenTask:
        """Exclude these servers from a task, unless no other would take it even when idle."""
        narrow = replace(task, excluded=tuple(sorted({*task.excluded, *servers})))
        sellers = {seller.id: seller for seller in self.sellers()}
        source, closes_ms = sellers.get(task.source), self.now_ms + self.params.proposal_ms
        for seller in sellers.values():
            room = min(seller.capacity, seller.credit)
            fits = pair_ok(narrow, seller, source, now_ms=closes_ms, slack_ms=self.params.slack_ms, room=room)
            if fits and pair_value(task, seller, source) >= 0:
                return narrow
        return task

    def _as_open(self, task: Task, *, long: bool) -> OpenTask:
        offer = task.offer
        bans = () if self.rules.contained_failures else self.state.bans.ordered()  # `soonest` then weighs them
        excluded = {executor for source, executor in bans if source == offer.source}
        excluded.update(task.excluded)
        if offer.flags & OfferFlag.MEMBERS.value:
            excluded.update(server.id for server in self.live() if not self.counts(server.id))
        leading = (
            task.offer_id,
            offer.ue,
            offer.source,
            offer.fuel_limit,
            offer.price,
            offer.input_octets,
            offer.output_octets,
            offer.desired_ms,
            offer.deadline_ms,
        )
        if not long and not self.is_long(offer):
            return OpenTask(*leading, tuple(sorted(excluded)))
        engine = self.engines().get(offer.runtime)
        excluded.update(server.id for server in self.live() if not self.can_run(server, offer, engine))
        if offer.flags & OfferFlag.AT_SOURCE.value:
            excluded.update(server.id for server in self.live() if server.id != offer.source)
        if offer.flags & OfferFlag.VERIFY.value:
            excluded.update(server.id for server in self.live() if not self.counts(server.id))
        servers = self.live() if offer.files else ()
        kept = tuple((server.id, size) for server in servers if (size := self.terms_of(server).kept_bytes(offer)))
        seen = LongOpenTask(
            *leading, tuple(sorted(excluded)), offer.fine_price, offer.run_ms, memory_mib(offer), offer.file_bytes, kept
        )
        if (cores := self.cores_of(offer)) > 1:
            seen = WideOpenTask(*astuple(seen), cores)  # type: ignore[call-arg]  # mypy cannot count the fields
        return self._as_open_pack(seen) if offer.is_channel else seen

    def _as_open_pack(self, pack: LongOpenTask) -> LongOpenTask:
        """A channel is worth having because it is near: only if its source cannot take a pack may the others."""
        sellers = {seller.id: seller for seller in self.sellers()}
        if (source := sellers.get(pack.source)) is None:
            return pack
        speed = sorted(seller.speed for seller in sellers.values())[len(sellers) // 2]
        if times.promised_ms(pack.fuel_limit, pack.run_ms, speed, cores=1) <= times.OPEN_MS:
            # It waits between short calls, and needs no seat.
            pack = replace(pack, run_ms=min(pack.run_ms, times.LONG_MS))
        if self.rules.packs_give_way:  # `packs.in_turns` chooses its server, by the room at that moment
            return pack
        closes_ms = self.now_ms + self.params.proposal_ms
        if pair_ok(pack, source, source, now_ms=closes_ms, slack_ms=self.params.slack_ms, room=room_of(source)):
            return replace(pack, excluded=tuple(sorted({*pack.excluded, *sellers} - {source.id})))
        return pack

    # ---- time

    def shortest_ms(self, fuel: int, input_octets: int, output_octets: int, source: int, run_ms: int = 0) -> int:
        """The shortest time in which any server with an advert could finish such a task; 0 if there is no advert."""
        source_server = self.state.servers.get(source)
        uplink = source_server.advert.uplink if source_server is not None and source_server.advert else None
        return min(
            (
                times.expected_ms(
                    fuel,
                    run_ms,
                    input_octets,
                    output_octets,
                    server.advert,
                    self.terms_of(server).cores if run_ms else 0,
                    None if server.id == source else uplink,
                )
                for server in self.state.servers.values()
                if server.advert is not None
            ),
            default=0,
        )

    def quickest_ms(self, offer: Offer) -> int:
        """`shortest_ms` of an offer."""
        sent_bytes = offer.input_octets + offer.file_bytes
        return self.shortest_ms(offer.fuel_limit, sent_bytes, offer.output_octets, offer.source, offer.run_ms)

    def payable_by_ms(self, deadline_ms: int, run_ms: int = 0, file_bytes: int = 0) -> int:
        """The latest time at which a task with this deadline can become payable."""
        return times.payable_by_ms(self.params, deadline_ms, run_ms, file_bytes)

    def resolved_ms(self, deadline_ms: int, run_ms: int = 0, file_bytes: int = 0) -> int:
        """The time by which every task with this deadline is FINAL, has ended without pay, or is in its last draw."""
        return times.resolved_ms(self.params, deadline_ms, run_ms, file_bytes)

    def due_ms(self, task: Task) -> int | None:
        """The time of the task's next timeout, which is 1 ms after a time limit; None if its state has no timeout."""
        offer = task.offer
        if task.state == TaskState.OPEN:
            # Otherwise each new advert would move the expiries of a whole long queue.
            shortest_ms = self.quickest_ms(offer) if self.state.sweep is None else 0
            return max(0, offer.deadline_ms - self.params.slack_ms - shortest_ms) + 1
        if task.state == TaskState.ASSIGNED:
            closes_ms = offer.deadline_ms + self.params.file_ms
            return min(task.file_by_ms or closes_ms, closes_ms) + 1
        if task.state == TaskState.DONE and task.audit is not None:
            audit = task.audit
            if audit.number == 0:  # no auditors were drawn yet
                due = audit.draw_by_ms + 1
            else:
                due = min((a.by_ms for a in audit.auditors if not a.closed), default=audit.ends_ms) + 1
            if audit.number == LAST_DRAW:
                return due
            return min(due, self.resolved_ms(offer.deadline_ms, offer.run_ms, offer.file_bytes))
        return None

    def chain_seen_ms(self) -> int:
        """The latest time since which a quorum of validators has reported an Ethereum head; 0 if no quorum ever has."""
        heads = self.state.heads
        report_times = [
            heads[server].filed_ms for server in heads.ordered() if self.validator_index(server) is not None
        ]
        report_times.sort(reverse=True)
        return report_times[self.q - 1] if len(report_times) >= self.q else 0

    def chain_seen(self) -> bool:
        """Whether a quorum has reported an Ethereum head recently. If not, offers paid by voucher are refused."""
        seen_ms = self.chain_seen_ms()
        return seen_ms > 0 and self.now_ms - seen_ms <= self.params.margin_ms // 2

    # ---- accounts

    def put_account(self, account: Account) -> None:
        self.state.accounts.put(account.ue, account)
        voucher = account.voucher
        self.emit(
            events.AccountChanged(
                account.ue,
                to_u96(account.balance),
                to_u96(account.spent),
                to_u96(account.reserved),
                voucher.cap if voucher else to_u96(0),
                voucher.valid_until_s if voucher else 0,
                account.exit_at_s,
            )
        )
