"""The market's parameters. They are part of the genesis document, so every node of a consortium uses the same ones."""

from edgora.wire.codec import WireStruct

__all__ = ["MarketParams"]


class MarketParams(WireStruct, frozen=True):
    """The market parameters of the consortium (market.md 9). All times are measured in ledger time."""

    # A round assigns the open tasks to servers. A proposal is a plan for it, found by a validator's allocator.
    round_ms: int = 200
    """Minimum time from the close of a round that took proposals to the opening of the next round that takes them."""
    proposal_ms: int = 150
    """How long a round takes proposals."""
    solve_ms: int = 60
    """How much of `proposal_ms` an allocator may spend on solving."""
    slack_ms: int = 500
    """Safety margin that is added to a task's expected duration before it is checked against the deadline."""
    file_ms: int = 20_000  # to file is to report a result to the ledger
    """How long after a task's deadline its result may still be filed."""
    batch_ms: int = 60_000  # freezing a batch fixes which tasks one transaction on the chain pays
    """Longest time that an ended task waits for a batch to be frozen."""
    floor_bps: int = 10_000
    """Minimum value of a proposal, in 1/10,000 of the value of the built-in greedy plan."""
    prefer: str = ""
    """Name of a policy whose valid proposals win even against plans of higher value."""
    credit0: int = 2_000_000_000
    """Fuel that a server without history may hold at once."""
    probe: int = 100_000_000
    """Minimum credit: fuel that a server may hold at once, however often it was late."""
    audit_bps: int = 500
    """Share of the tasks that are audited, in 1/10,000."""
    auditors: int = 2
    """Number of servers that compute an audited task again."""
    audit_max_ms: int = 60_000
    """Longest time that an auditor gets. A server whose advertised speed is too low for this limit is not drawn."""
    draw_ms: int = 2_000  # a task's witness is a server other than its executor and its source
    """How long a witness may take to draw whether a task is audited."""
    audit_pay: int = 10**15
    """Minimum fine for a wrong filing, in wei. The auditors share this amount, and the rest of the fine is burnt."""
    keep_ms: int = 3_600_000
    """How long ended tasks and their inputs and results are kept."""
    lambda_bps: int = 1_000  # the source is the server that the UE uploaded to
    """Share of a payment that the source gets, in 1/10,000."""
    margin_ms: int = 600_000
    """Safety margin for the difference between ledger time and chain time."""
    exit_delay_s: int = 7_200
    """Delay between requesting a deposit back and being able to withdraw it."""

    @property
    def gas_price(self) -> int:
        """Always 0, so settling is free. `wire.gas.PricedParams` overrides this."""
        return 0
