"""Shared steps of commands that send a contract transaction: show the cost, confirm, wait, and print the balance."""

import asyncio
import time
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from edgora.cli.output import CommandResult, build_table, print_wrapped, progress
from edgora.client.tools import edgora_home, load_signing_key, stored_passphrase
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.coins import format_ether
from edgora.wire.errors import Conflict, Refused

if TYPE_CHECKING:
    from edgora.adapters.chain.payments import Bill, MinedPayment
    from edgora.adapters.chain.rpc_chain import RpcChain
    from edgora.wire.consortium.genesis import Genesis


_NO_CAP_GWEI = 10**18
"""A person is shown each cost, and must be able to take their money back whatever gas costs."""

YesFlag = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before sending.")]
AcceptCode = Annotated[
    str | None,
    typer.Option(
        "--accept-code",
        envvar="EDGORA_ACCEPT_CODE",
        metavar="HASH",
        help="Pay into a contract whose code has this hash, although no release up to this one builds it.",
    ),
]


def read_passphrase(*, new: bool = False) -> str:
    """Read a key file's passphrase from the first line of the file in EDGORA_PASSWORD_FILE, or else prompt for it."""
    if (stored := stored_passphrase()) is not None:
        if new and not stored:
            detail = "the first line of EDGORA_PASSWORD_FILE is empty, which would protect nothing"
            raise Refused(detail, field="passphrase", fix="write a passphrase into it")
        return stored
    entered: str = typer.prompt("passphrase of the key file", hide_input=True, confirmation_prompt=new, err=True)
    return entered


def read_key(path: Path) -> SigningKey:
    """Read the signing key from a key file of any supported format, asking for its passphrase if it has one."""
    return load_signing_key(path, read_passphrase)


def format_time(unix_s: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(unix_s))


def _print_progress(sentence: str) -> None:
    print_wrapped(progress, sentence)


class ContractSession:
    """A blocking, interactive interface to the contract for one key."""

    def __init__(
        self,
        runner: asyncio.Runner,
        chain: "RpcChain",
        key: SigningKey,
        genesis: "Genesis | None" = None,
        accept_code: str | None = None,
        block_hint: int = 0,
    ) -> None:
        """With `genesis`, money goes only into known code, or into code whose hash is `accept_code`.

        `block_hint` is the block that is said to have created the contract, or 0. It needs no trust.
        """
        from edgora.adapters.chain.payments import Payer

        self._runner = runner
        self.chain, self.genesis, self._accept_code = chain, genesis, accept_code
        self.address, self.block_hint = key.address, block_hint
        # The folder keeps a signed transaction until it is mined, so that an interrupted run can resume it.
        self._payer = Payer(chain, key, edgora_home() / "sending", _print_progress)

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Block until a coroutine, such as a query of `chain`, has finished, and return its result."""
        return self._runner.run(coroutine)

    def check_code(self, genesis: "Genesis", block_hint: int = 0) -> None:
        """Raise Refused unless the contract of this consortium has known code and a known creation, or is accepted."""
        from edgora.contracts.known import check_contract

        self.run(check_contract(genesis, self.chain, self._accept_code, block_hint or self.block_hint))

    def transact(
        self, what: str, function: str, *arguments: object, wei: int = 0, yes: bool, remember: bool = False
    ) -> "MinedPayment":
        """Show the cost of a contract call, ask for confirmation, send it once, and wait until it is mined.

        `what` describes the call to the user, and `yes` skips the confirmation. With `remember`, repeating the same
        call returns this payment instead of paying again, until `forget` is called.

        A call that carries `wei` checks the contract's code first. No other does, so money can always come out.
        """
        if wei and self.genesis is not None:
            self.check_code(self.genesis)
        bill = self.run(self._payer.prepare_bill(function, *arguments, wei=wei))
        self._print_bill(what, bill, wei)
        # If an interrupted run has signed this transaction, the user agreed then. Ask again only if the fee has risen.
        needs_consent = bill.saved_tx is None or bill.needs_higher_fee
        if not yes and needs_consent and not typer.confirm("sign and send?", err=True):
            raise typer.Exit(1)
        try:
            with progress.status("waiting for the block"):
                payment = self.run(self._payer.pay(bill, keep_saved=remember))
        except KeyboardInterrupt:
            progress.print("run the same command again to go on: nothing is sent twice")
            raise
        _print_progress(f"{what}: in block {payment.block_number}, transaction 0x{payment.tx_hash.hex()}")
        return payment

    def _print_bill(self, what: str, bill: "Bill", wei: int) -> None:
        if bill.saved_tx is not None:
            _print_progress(f"resuming transaction 0x{bill.saved_tx.hash.hex()} of an interrupted run")
            if bill.needs_higher_fee:
                _print_progress(
                    f"the gas price rose: at most {format_ether(bill.max_fee)} for it, instead of {format_ether(int(bill.saved_tx.fee))}"
                )
        else:
            amount = f"{format_ether(wei)} and " if wei else ""
            data = f" and its data (about {format_ether(bill.rollup_fee)} at most)" if bill.rollup_fee else ""
            _print_progress(
                f"{what}: {amount}at most {format_ether(bill.max_fee)} for {bill.tx_fields['gas']:,} gas{data}, "
                f"from the {format_ether(bill.balance_before)} of 0x{self._payer.address.hex()}"
            )

    def forget(self, payment: "MinedPayment") -> None:
        """Drop a payment that was made with `remember`, so that the same call pays again."""
        self.run(self._payer.delete_saved(payment))

    def locked_error(self, what: str, until_s: int, field: str) -> Conflict:
        """Return an error that says that `what` is locked, and for how much longer by the chain's clock.

        `field` names the user's input that the error blames.
        """
        remaining = timedelta(seconds=max(1, until_s - self.run(self.chain.time_s())))
        return Conflict(
            f"{what} is locked for another {remaining}, until {format_time(until_s)}",
            field=field,
            fix="run this again then",
        )

    def payment_result(self, payment: "MinedPayment", *lines: str, **fields: object) -> CommandResult:
        """Return a result with the key's balance before and after the transaction, and each change in between.

        `lines` are added to the terminal output, and `fields` to the JSON document.
        """
        expected_after = payment.balance_before - payment.wei - payment.fee + payment.received
        other_payments = payment.balance_after - expected_after
        amounts = [
            ("before", payment.balance_before),
            ("from the contract", payment.received),
            ("to the contract", -payment.wei),
            ("gas", -payment.fee),
            ("other payments meanwhile", other_payments),
            ("after", payment.balance_after),
        ]
        rows = [(name, format_ether(wei)) for name, wei in amounts if wei or name in {"before", "after"}]
        document = {
            "transaction": "0x" + payment.tx_hash.hex(),
            "block": payment.block_number,
            "address": "0x" + self._payer.address.hex(),
            "before_wei": str(payment.balance_before),
            "gained_wei": str(payment.received),
            "paid_wei": str(payment.wei),
            "fee_wei": str(payment.fee),
            "other_wei": str(other_payments),
            "after_wei": str(payment.balance_after),
            **fields,
        }
        return CommandResult(
            document, build_table(f"coins of 0x{self._payer.address.hex()}", "what | amount", rows), *lines
        )


@contextmanager
def open_contract(
    rpc: str, genesis: "Genesis", key: SigningKey, accept_code: str | None = None, block_hint: int = 0
) -> Iterator[ContractSession]:
    """Yield a session with the consortium's contract. Raises Refused if `rpc` has another chain or no contract."""
    with _connect(rpc, genesis.market_address, genesis.chain_id) as (runner, chain):
        yield ContractSession(runner, chain, key, genesis, accept_code, block_hint)


@contextmanager
def open_address(
    rpc: str, contract: bytes, key: SigningKey, accept_code: str | None = None
) -> Iterator[ContractSession]:
    """Yield a session for taking money out of a contract of which only the address is known."""
    with _connect(rpc, contract, chain_id=None) as (runner, chain):
        yield ContractSession(runner, chain, key, accept_code=accept_code)


@contextmanager
def _connect(rpc: str, contract: bytes, chain_id: int | None) -> Iterator[tuple[asyncio.Runner, "RpcChain"]]:
    from edgora.adapters.chain.fees import configured_cap_gwei
    from edgora.adapters.chain.rpc_chain import RpcChain

    with asyncio.Runner() as runner:
        chain = RpcChain(rpc, contract, max_gas_price_gwei=configured_cap_gwei() or _NO_CAP_GWEI, chain_id=chain_id)
        try:
            actual_id = runner.run(chain.chain_id())
            if chain_id not in {None, actual_id} or runner.run(chain.code_hash(contract)) is None:
                raise Refused(
                    f"the chain at {chain.provider.origin} (id {actual_id}) has no contract 0x{contract.hex()}"
                    + ("" if chain_id is None else f"; its chain has id {chain_id}"),
                    field="rpc",
                    fix="give the URL of the chain that the consortium uses: --rpc, or ETH_RPC_URL",
                )
            yield runner, chain
        finally:
            runner.run(chain.close())
