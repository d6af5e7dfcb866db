"""Servers as a buyer sees them: what each asks, whether it would take an offer, and how long it would need."""

from collections.abc import Sequence
from typing import NamedTuple, cast

from edgora.client.amounts import format_bytes, format_ms
from edgora.wire import rest
from edgora.wire.errors import DoesNotFit, NoRuntime, NoServers, Refused
from edgora.wire.market import times
from edgora.wire.market.terms import TOKEN_CAPACITY, Terms, memory_mib
from edgora.wire.market.transactions import Advert, Offer
from edgora.wire.tasks.runtimes import CLASSIC, PAGE
from edgora.wire.units import FINE_PER_WHOLE


class Seller(NamedTuple):
    """A server that has an advert."""

    server: rest.Server
    advert: rest.Advert
    terms: Terms

    @property
    def id(self) -> int:
        return self.server.id

    @property
    def room(self) -> int:
        """The most fuel that one task may have. `credit` is the limit that the server's record earns."""
        return min(self.advert.capacity, self.server.credit, self.terms.limits.fuel)

    @property
    def takes_tasks(self) -> bool:
        """A full or sick server may stay live only to pass its users' inputs on."""
        return self.advert.capacity > TOKEN_CAPACITY

    def expected_ms(self, offer: Offer, source: "Seller") -> int:
        """Return the time to fetch the input, use all fuel and return the output (market.md 4), without a margin."""
        uplink = None if self.id == source.id else source.advert.uplink
        sent = offer.input_octets + offer.file_bytes
        advert = cast("Advert", self.advert)  # the same fields
        return times.expected_ms(
            offer.fuel_limit, offer.run_ms, sent, offer.output_octets, advert, self.terms.cores, uplink
        )

    def allowed_ms(self, offer: Offer) -> int:
        """Return the time in which the server compiles and runs the module, however busy it is."""
        advert = cast("Advert", self.advert)
        return times.allowed_ms(offer.fuel_limit, offer.run_ms, offer.module_bytes, advert, self.terms.cores)

    def objection(self, offer: Offer) -> Refused | None:
        """Return why the server would not take the offer at any price, or None."""
        if self.terms.engine(offer.runtime) is None:
            return NoRuntime(f"server {self.id} does not have the runtime {offer.runtime}", field="runtime")
        if not self.takes_tasks and offer.fuel_limit > self.room:
            return DoesNotFit(f"server {self.id} takes no tasks now", field="servers")
        if not self.terms.has_cores(offer.cores):
            return Refused(f"server {self.id} sells fewer than {offer.cores} cores", field="cores")
        if offer.fuel_limit > self.room:
            detail = f"server {self.id} may hold {self.room} fuel at once, {offer.fuel_limit} are needed"
            return DoesNotFit(detail, field="fuel_limit", fix=f"ask for at most {self.room} fuel")
        return None if self.terms.holds(offer) else self._too_large(offer)

    def _too_large(self, offer: Offer) -> Refused:
        """Time and module are the same for all items of a map, so another item would be refused too."""
        limits = self.terms.limits
        for kind, field, what, needed, most, shown in (
            (Refused, "seconds", "processor time", offer.run_ms, limits.run_ms, format_ms),
            (DoesNotFit, "memory", "memory", PAGE * offer.memory_pages, PAGE * limits.memory_pages, format_bytes),
            (DoesNotFit, "output_octets", "output", offer.output_octets, limits.output_bytes, format_bytes),
            (Refused, "module", "module", offer.module_bytes, limits.module_bytes, format_bytes),
            (DoesNotFit, "files", "files", offer.file_bytes, limits.file_bytes, format_bytes),
        ):
            if needed > most:
                return kind(f"server {self.id} allows {shown(most)} of {what}, not {shown(needed)}", field=field)
        has, needs = (format_bytes(mib * 2**20) for mib in (self.terms.memory_mib, memory_mib(offer)))
        return DoesNotFit(f"server {self.id} has {has} of memory for runs, this one takes {needs}", field="memory")


def auditors_among(sellers: Sequence[Seller], validators: Sequence[bytes]) -> list[Seller]:
    """Return those that audit and run verified tasks. Admission is a node's word, which cannot take a validator away."""
    voting = {seller.id for seller in validators_among(sellers, validators)}
    return [seller for seller in sellers if seller.server.audits or seller.id in voting]


def members_among(sellers: Sequence[Seller], validators: Sequence[bytes]) -> list[Seller]:
    """Return the validators and the admitted servers. In a `Listing`, both are proven."""
    voting = {seller.id for seller in validators_among(sellers, validators)}
    return [seller for seller in sellers if seller.server.admitted or seller.id in voting]


def validators_among(sellers: Sequence[Seller], validators: Sequence[bytes]) -> list[Seller]:
    signers = {f"0x{address.hex()}" for address in validators}
    return [seller for seller in sellers if seller.server.signer in signers]


def advertisers(listed: Sequence[rest.Server]) -> list[Seller]:
    """Return the servers that have an advert, even an expired one."""
    return [Seller(server, server.advert, _terms_of(server.advert)) for server in listed if server.advert is not None]


def live_sellers(sellers: Sequence[Seller]) -> list[Seller]:
    """Return the servers that accept tasks or their inputs now. Raises NoServers if none `takes_tasks`."""
    live = [seller for seller in sellers if seller.server.live and seller.advert.capacity]
    if not any(seller.takes_tasks for seller in live):
        raise NoServers("no server takes tasks now", field="servers", fix="ask again; `edgora status` says why")
    return live


def _terms_of(advert: rest.Advert) -> Terms:
    if advert.terms is None:
        return Terms(FINE_PER_WHOLE * advert.ask, cores=0, memory_mib=0, runtimes=((CLASSIC, "genesis"),))
    return rest.terms_of(advert.terms)
