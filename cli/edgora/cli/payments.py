"""Shared steps of commands that send a contract transaction: show the cost, confirm, wait, and print the balance."""

import asyncio
import os
import time
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from edgora.cli.options import RPC, Rpc
from edgora.cli.output import Answer, grid, progress
from edgora.cli.pins import home
from edgora.client.keystore import signing_key
from edgora.client.wallet import read_private
from edgora.crypto.sign import SigningKey
from edgora.wire.coins import ether
from edgora.wire.errors import Conflict, Refused

if TYPE_CHECKING:
    from edgora.adapters.payments import Bill, Paid
    from edgora.adapters.rpc_chain import RpcChain

__all__ = ["RPC", "Rpc", "Teller", "Yes", "format_time", "open_teller", "passphrase", "read_key"]

T = TypeVar("T")

Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before sending.")]


def passphrase(*, new: bool = False) -> str:
    """Read a key file's passphrase from the first line of the file in EDGORA_PASSWORD_FILE, or else prompt for it."""
    if path := os.environ.get("EDGORA_PASSWORD_FILE"):
        return read_private(Path(path)).decode().partition("\n")[0]
    entered: str = typer.prompt("passphrase of the key file", hide_input=True, confirmation_prompt=new, err=True)
    return entered


def read_key(path: Path) -> SigningKey:
    """Read the signing key from a key file of any supported format, asking for its passphrase if it has one."""
    return signing_key(path, passphrase)


def format_time(unix_s: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(unix_s))


def _print_progress(sentence: str) -> None:
    progress.print(sentence, highlight=False, soft_wrap=True)


class Teller:
    """A blocking, interactive interface to the contract for one key."""

    def __init__(self, runner: asyncio.Runner, chain: "RpcChain", key: SigningKey) -> None:
        from edgora.adapters.payments import Purse

        self._runner = runner
        self.chain = chain
        self._purse = Purse(chain, key, home() / "sending", _print_progress)

    def run(self, question: Coroutine[Any, Any, T]) -> T:
        return self._runner.run(question)

    def pay(self, what: str, function: str, *arguments: object, wei: int = 0, yes: bool, keep: bool = False) -> "Paid":
        """Show the cost of a contract call, ask for confirmation, send it once, and wait until it is mined.

        `what` describes the call to the user, and `yes` skips the confirmation. With `keep`, repeating the same call
        returns this payment instead of paying again, until `forget` is called.
        """
        bill = self.run(self._purse.bill(function, *arguments, wei=wei))
        self._print_bill(what, bill, wei)
        needs_consent = bill.sent is None or bill.dearer  # an interrupted run already had consent for the old fee
        if not yes and needs_consent and not typer.confirm("sign and send?", err=True):
            raise typer.Exit(1)
        try:
            with progress.status("waiting for the block"):
                payment = self.run(self._purse.pay(bill, keep=keep))
        except KeyboardInterrupt:
            progress.print("run the same command again to go on: nothing is sent twice")
            raise
        _print_progress(f"{what}: in block {payment.block}, transaction 0x{payment.tx_hash.hex()}")
        return payment

    def _print_bill(self, what: str, bill: "Bill", wei: int) -> None:
        if bill.sent is not None:
            _print_progress(f"resuming transaction 0x{bill.sent.hash.hex()} of an interrupted run")
            if bill.dearer:
                _print_progress(
                    f"the gas price rose: at most {ether(bill.fee)} for it, instead of {ether(int(bill.sent.fee))}"
                )
        else:
            amount = f"{ether(wei)} ({wei} wei) and " if wei else ""
            _print_progress(
                f"{what}: {amount}at most {ether(bill.fee)} for {bill.fields['gas']:,} gas, "
                f"from the {ether(bill.before)} of 0x{self._purse.address.hex()}"
            )

    def forget(self, paid: "Paid") -> None:
        """Drop a payment that was made with `keep`, so that the same call pays again."""
        self.run(self._purse.forget(paid))

    def locked_error(self, what: str, until_s: int, field: str) -> Conflict:
        """Return an error that says that `what` is locked, and for how much longer by the chain's clock."""
        remaining = timedelta(seconds=max(1, until_s - self.run(self.chain.latest()).time_s))
        return Conflict(
            f"{what} is locked for another {remaining}, until {format_time(until_s)}",
            field=field,
            fix="run this again then",
        )

    def payment_answer(self, done: "Paid", *said: str, **more: object) -> Answer:
        """Return an Answer with the key's balance before and after the transaction, and each change in between.

        `said` adds lines for the terminal, and `more` adds fields to the JSON document.
        """
        expected_after = done.before - done.wei - done.fee + done.gained
        other = done.after - expected_after
        sums = [
            ("before", done.before),
            ("from the contract", done.gained),
            ("to the contract", -done.wei),
            ("gas", -done.fee),
            ("other payments meanwhile", other),
            ("after", done.after),
        ]
        rows = [(name, ether(wei), wei) for name, wei in sums if wei or name in {"before", "after"}]
        document = {
            "transaction": "0x" + done.tx_hash.hex(),
            "block": done.block,
            "address": "0x" + self._purse.address.hex(),
            "before_wei": str(done.before),
            "gained_wei": str(done.gained),
            "paid_wei": str(done.wei),
            "fee_wei": str(done.fee),
            "other_wei": str(other),
            "after_wei": str(done.after),
            **more,
        }
        return Answer(document, grid(f"coins of 0x{self._purse.address.hex()}", "what | amount | wei", rows), *said)


@contextmanager
def open_teller(rpc: str, contract: bytes, chain_id: int, key: SigningKey) -> Iterator[Teller]:
    """Yield a Teller for `key`. Raises Refused if the chain at `rpc` has a different id or lacks the contract."""
    from edgora.adapters.rpc_chain import RpcChain

    with asyncio.Runner() as runner:
        chain = RpcChain(rpc, contract)
        try:
            actual_id = runner.run(chain.chain_id())
            if actual_id != chain_id or runner.run(chain.code_hash(contract)) is None:
                raise Refused(
                    f"the chain at {rpc} (id {actual_id}) has no contract 0x{contract.hex()}; "
                    f"its chain has id {chain_id}",
                    field="rpc",
                    fix="give the URL of the chain that the consortium uses: --rpc, or ETH_RPC_URL",
                )
            yield Teller(runner, chain, key)
        finally:
            runner.run(chain.close())
