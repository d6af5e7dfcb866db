"""What a program did, and in words why it failed."""

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from edgora.client.account.session import Session
from edgora.client.amounts import format_bytes, format_ms
from edgora.client.files import save_files
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import connect
from edgora.client.network.steps import Flow, ReadJournal, WriteJournal
from edgora.client.programs.environments import ONE_SERVERS_WORD
from edgora.client.programs.findings import RECORD, Lookups, read_findings
from edgora.client.programs.ladder import Limit, Needs
from edgora.client.programs.records import as_text, split_prints
from edgora.client.raising import add_note
from edgora.client.tasks.delivery import DIFFERENCE_FIX, Delivery, deliver, longest_wait_ms
from edgora.client.tasks.ticket import Ticket, ticket_of
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.market.transactions import Offer, ResultCode
from edgora.wire.tasks.environments import FUEL_PER_MS, STACK_HEADING
from edgora.wire.tasks.inputs import ProgramOutput, RunLog
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.units import OfferId, Wei

_LIMIT_OF: Mapping[ResultCode, Limit] = {
    ResultCode.OUT_OF_FUEL: "fuel",
    ResultCode.SLOW: "fuel",  # a run's processor time follows its fuel
    ResultCode.MEMORY: "memory",
    ResultCode.OUTPUT: "output",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """How a program ended and what it wrote. A quorum certified code, exit status, stdout and files."""

    code: ResultCode
    """OK after exit status 0, TRAP after another status or a crash, else the limit that ended the run."""
    exit_status: int | None
    """None if the program did not exit by itself."""
    stdout: bytes = field(repr=False)
    stderr: bytes = field(repr=False)
    """The end of standard error. Only the server that ran the program vouches for it."""
    files: Mapping[str, bytes] = field(repr=False)
    """The files that the program wrote outside /tmp, by path."""
    reason: str
    """Why the program failed, with the numbers of a limit that it met. Empty if all went well."""
    fix: str = ""
    """What would let it go further."""
    fuel_used: int
    cost: Wei
    """The cost of all attempts, without settlement fees. If a run was slow for its fuel, the most that it can be."""
    attempts: int = 1
    seconds: float = 0
    """The time from the call to the result."""
    uploaded: int = 0
    """The bytes of files that had to be sent."""
    servers: Sequence[int]
    """The servers that computed this result: the executor, and those that confirmed it."""
    ticket: Ticket = field(repr=False)
    """The last attempt, like `delivery`."""
    delivery: Delivery = field(repr=False)
    over_budget: bool = False
    """Whether it met a limit that a larger `max_cost` would have raised."""
    tasks: Sequence[bytes] = field(default=(), repr=False)
    """The ids of all attempts' tasks."""
    record: bytes = field(default=b"", repr=False)
    """What a script has looked for and not got, as JSON. It is certified with the rest."""

    @property
    def ok(self) -> bool:
        return self.code is ResultCode.OK

    @property
    def task(self) -> OfferId:
        """The id of the last attempt's task."""
        return self.ticket.task

    @property
    def caveat(self) -> str:
        """Says so if the result rests on one server's word, with no audit and no fine behind it. Else empty."""
        return "" if self.ticket.offer.runtime_kind.is_repeatable or len(self.servers) != 1 else ONE_SERVERS_WORD

    @property
    def unconfirmed(self) -> "Result | None":
        """The executor's result, if the servers of a native run have all differed and it is paid. Nobody vouches for it."""
        if (output := self.delivery.unconfirmed) is None:
            return None
        log = RunLog(stderr=self.stderr)
        own = replace(self.delivery, code=self.delivery.certified.code, output=output, log=log)
        return result_of(self.ticket, replace(own, has_differed=False, unconfirmed=None))

    def check(self) -> "Result":
        """Return this result if the program exited with status 0. Raises ProgramFailed otherwise."""
        if not self.ok:
            raise ProgramFailed(self)
        return self

    def save(self, folder: str | os.PathLike[str]) -> list[Path]:
        """Write the program's files into a folder, which is made if it is missing. Return their paths."""
        return save_files(Path(folder), self.files)


class ProgramFailed(EdgoraError):
    """A program ran, was paid for, and did not exit with status 0. `result` has what it wrote."""

    code = "program_failed"

    def __init__(self, result: Result) -> None:
        text = split_prints(result.stderr)[0].decode(errors="replace")
        text = text.replace("\x1e\n", "")  # see `Printed` of a function's guest
        lines = ["".join(filter(str.isprintable, line.expandtabs())) for line in as_text(text).splitlines()]
        last_lines = lines[lines.index(STACK_HEADING) :] if STACK_HEADING in lines else lines[-5:]
        first_line = "; ".join(filter(None, (result.reason, result.fix)))
        super().__init__("\n".join((first_line, *last_lines)), fix=result.fix or None)
        self.result = result
        if "\x1f\n" in text and (earlier := lines[: -len(last_lines)]):
            self.add_note("\n".join(("before that, it printed:", *earlier)))
        if result.delivery.unconfirmed is not None:
            self.add_note(f"unconfirmed: `result.unconfirmed` has what server {result.delivery.executor} alone got")


def differences(result: Result, count: int) -> list[ProgramFailed]:
    """Return an error for each of the calls of a task whose servers differ. Nobody knows which of them is the cause."""
    if count > 1:  # its log is that of all calls, and may have megabytes
        result = replace(result, stderr=b"", reason=f"{result.reason}; the task had {count:,} calls, which all fail")
    return [ProgramFailed(result) for _ in range(count)]


def fetch_result(session: Session, task: bytes, patience_ms: int | None = None) -> Flow[Result]:
    """Wait for one attempt of `run`, given its task's id, and return its result. No further attempt is started.

    Raises Refused if the journal does not have the task. If a script has missed what you have, and `run` has not said
    so yet, the first fetch raises Refused as `run` would.
    """
    fields = (yield ReadJournal()).get(task, {})
    ticket = ticket_of(task, fields)
    if ticket.offer.is_shared:
        fix = "make the same calls again; those of an interrupted client get its results, and pay nothing more"
        raise Refused("this task was shared by several calls, so it has no one result", field="task", fix=fix)
    if session.trust is None:
        yield from connect(session)
    if patience_ms is None:
        patience_ms = yield from longest_wait_ms(session, ticket)
    fetched = result_of(ticket, (yield from deliver(session, ticket, patience_ms)))
    if "sent" in fields and not fields.get("closed"):
        try:
            require_as_at_home(fetched, str(fields["name"]), lambda: _lookups_of(fields))
        except Refused:
            yield WriteJournal(task, (yield ReadJournal())[task]["stage"], {"closed": True})
            raise
    if limit_met(fetched.delivery) is not None and not fields.get("closed"):
        return replace(fetched, fix="run the same again, and it goes on with higher limits")
    return fetched


def watch_remark(script: Path | None, sent: Sequence[str]) -> dict[str, str]:
    """Return the journal's fields by which `fetch_result` can read a script's record."""
    return {"script": str(script or ""), "sent": "\0".join(dict.fromkeys(path.partition("/")[0] for path in sent))}


def _lookups_of(fields: Mapping[str, Any]) -> Lookups:
    script, spelled = Path(fields["script"]), []
    with suppress(OSError):
        spelled.append(script.read_bytes())
    return Lookups(
        spelled, list(filter(None, fields["sent"].split("\0"))), "", script.absolute().parent, is_script=True
    )


def require_as_at_home(result: Result, name: str, lookups: Callable[[], Lookups | None]) -> Result:
    """Return a result, unless its script would have gone otherwise at home. Then raise Refused, with it as `result`."""
    try:
        known, log = lookups() if result.record else None, result.stderr.decode(errors="replace")
        if known and (difference := known.difference(read_findings(result.record), result.stdout, log)):
            raise difference.refusal(name, is_script=True, has_failed=not result.ok)
    except Refused as refusal:
        vars(refusal)["result"] = result
        add_note(refusal, f"the run is paid: it is this error's `result`, and that of task {hex0x(result.task)[:14]}")
        raise
    return result


def program_output(ticket: Ticket, delivery: Delivery) -> ProgramOutput | None:
    """Return what an attempt of `run` wrote. None if it left nothing, or if the task's output is plain bytes."""
    is_packed = not ticket.offer.runtime_kind.has_plain_streams and "run" in ticket.fields
    return ProgramOutput.unpack(delivery.output) if is_packed and delivery.output else None


def result_of(ticket: Ticket, delivery: Delivery) -> Result:
    """Return the result of one attempt."""
    log = delivery.log or RunLog()
    written = program_output(ticket, delivery) or ProgramOutput(delivery.output, log.exit_status, ())
    files = {file.path: file.content for file in written.files}
    return Result(
        code=delivery.code,
        exit_status=written.exit_status,
        stdout=written.stdout,
        stderr=log.stderr,
        record=files.pop(RECORD, b""),
        files=files,
        reason=_reason(ticket.offer, delivery, written.exit_status),
        fix=_fix(delivery),
        fuel_used=delivery.fuel_used,
        cost=delivery.cost,
        servers=(delivery.executor, *delivery.confirmed_by),
        tasks=(ticket.task,),
        ticket=ticket,
        delivery=delivery,
    )


def limit_met(delivery: Delivery) -> Limit | None:
    """Return the limit that a run met. Another attempt is paid for that, so the executor's log has no say in it."""
    return _LIMIT_OF.get(delivery.code)


def needs_of(offer: Offer, delivery: Delivery) -> Needs:
    log, spent = delivery.log or RunLog(), None if delivery.share else delivery.certified.spent
    return needs_of_run(offer, delivery.code, delivery.fuel_used, len(delivery.output), log, spent)


def needs_of_run(
    offer: Offer, code: ResultCode, fuel: int, output: int, log: RunLog, spent: int | None = None
) -> Needs:
    """Return what is certified or signed, and the log's figures as far as they agree with that. `output` is in bytes."""
    met, limit = _LIMIT_OF.get(code), offer.memory_pages * PAGE
    memory = max(log.peak_memory, log.memory_wanted) or limit
    if met == "memory":
        memory = max(memory, limit)
    elif met is None:
        memory = min(memory, limit)
    elif met == "output":
        output = max(log.output_wanted, offer.output_octets)
    too_little = limit if met == "memory" else 0
    if offer.runtime_kind.is_paid_by_time:  # its server does not measure memory
        used_ms = offer.run_ms if met == "fuel" else min(log.cpu_ms or offer.run_ms // 2, offer.run_ms)
        return Needs(used_ms * offer.cores * FUEL_PER_MS, memory, output, used_ms, 0, too_little)
    return Needs(fuel, memory, output, log.cpu_ms, spent, too_little)


def _fix(delivery: Delivery) -> str:
    if delivery.has_differed:
        return DIFFERENCE_FIX
    return "if it gave up for that, allow more with --memory (memory=)" if _is_said_to_lack_memory(delivery) else ""


def _is_said_to_lack_memory(delivery: Delivery) -> bool:
    """The first generation of engines certifies no refusal of memory if the program exits with 0."""
    return delivery.code is ResultCode.OK and delivery.log is not None and delivery.log.memory_wanted > 0


def _reason(offer: Offer, delivery: Delivery, exit_status: int | None) -> str:
    log = delivery.log or RunLog()
    if offer.runtime_kind.has_plain_streams:
        return log.reason
    match delivery.code:
        case ResultCode.OK if _is_said_to_lack_memory(delivery):
            return (
                f"its server says that it was refused more than its {format_bytes(offer.memory_pages * PAGE)} of memory"
            )
        case ResultCode.OK:
            return ""
        case ResultCode.OUT_OF_FUEL if offer.runtime_kind.is_paid_by_time:
            return f"it used all of its {format_ms(offer.run_ms)}"
        case ResultCode.OUT_OF_FUEL:
            took = f" in {format_ms(log.cpu_ms)}" if log.cpu_ms else ""
            return f"it used all of its {offer.fuel_limit:,} fuel{took}"
        case ResultCode.SLOW:
            return f"it used all of its {format_ms(min(log.cpu_ms or offer.run_ms, offer.run_ms))} of processor time"
        case ResultCode.MEMORY:
            wanted = f"at least {format_bytes(log.memory_wanted)}" if log.memory_wanted else "more"
            return f"it had {format_bytes(offer.memory_pages * PAGE)} of memory and wanted {wanted}"
        case ResultCode.OUTPUT:
            return f"it wrote more than its {format_bytes(offer.output_octets)} of output"
        case ResultCode.CANCELLED:
            return f"it was cancelled after {delivery.fuel_used:,} fuel"
    return f"exit status {exit_status}" if exit_status else log.reason or "it crashed"
