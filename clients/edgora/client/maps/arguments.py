"""From the arguments of `map` and `run` to a driver. All that can be checked offline is checked here."""

import os
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable, Mapping, Sequence, Sized
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple, cast

from edgora.client.account.session import Session
from edgora.client.limits import Limits, refuse_unknown, require_runtime
from edgora.client.maps.driver import Driver, Settings
from edgora.client.maps.kernels import KernelWork
from edgora.client.maps.modules import ModuleWork
from edgora.client.maps.progress import MapProgress, has_screen
from edgora.client.maps.work import Computation, ProgramWork
from edgora.client.programs.environments import SANDBOX
from edgora.client.programs.program import Program
from edgora.client.tasks.journal import Journal, MemoryJournal
from edgora.kernels import names
from edgora.wire.chain.coins import parse_wei
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import RUNTIMES

Mappable = Callable[..., Any] | Program | str | os.PathLike[str] | KernelWork | ProgramWork
ShowsProgress = bool | Callable[[MapProgress], None] | None


class NamedProof(NamedTuple):
    """A proof that also says where each item's result is saved."""

    path: Path
    name_of: Callable[[int], str]


ProofPath = str | os.PathLike[str] | NamedProof | None


def budget_of(max_cost: int | str | None) -> int | None:
    return parse_wei(max_cost, "max_cost") if isinstance(max_cost, str) else max_cost


def map_driver(
    session: Session,
    journal: MemoryJournal,
    work: Computation,
    iterables: Sequence[Iterable[Any] | AsyncIterable[Any]],
    *,
    read: Callable[[tuple[Any, ...]], Any] | None,
    ordered: bool,
    return_exceptions: bool,
    budget: int | None,
    progress: ShowsProgress,
    proof: ProofPath,
) -> tuple[Driver, Iterable[Any] | AsyncIterable[Any]]:
    """Return the driver, and its items. See `Client.map`. `read` makes an item of a function's arguments."""
    if not iterables or (len(iterables) > 1 and work.form != "function"):
        detail = f"{work.name} is given {len(iterables)} iterables"
        raise Refused(detail, field="items", fix="give one; only a function takes several, one for each argument")
    if work.form != "function" and isinstance(iterables[0], str | bytes | os.PathLike):
        fix = "give a list, or Path(folder).glob('*') for the files of a folder"
        raise Refused(f"the items are one {type(iterables[0]).__name__}", field="items", fix=fix)
    sizes = [len(items) for items in iterables if isinstance(items, Sized) and not _is_huge_range(items)]
    settings = Settings(
        ordered=ordered,
        return_exceptions=return_exceptions,
        budget=budget,
        total=min(sizes) if len(sizes) == len(iterables) else None,
        shows_bar=has_screen() if progress is None else progress is True,
        on_progress=progress if callable(progress) else None,
        proof=proof.path if isinstance(proof, NamedProof) else None if proof is None else Path(proof),
        name_of=proof.name_of if isinstance(proof, NamedProof) else None,
    )
    driver = Driver(session, work, settings, _file_of(journal))
    # Each item is copied as it is read, because an iterable may change it to make the next one.
    read = read or (lambda row: _copied(row[0]))
    plain = [items for items in iterables if not isinstance(items, AsyncIterable)]
    if len(plain) == len(iterables):
        return driver, map(read, zip(*plain, strict=False))
    return driver, (read(row) async for row in _zip(iterables))


def _copied(item: Any) -> Any:
    """Copy what can change in the item of a program, a kernel or a model."""
    if type(item) in {list, tuple}:
        return type(item)(map(_copied, item))
    if type(item) is dict:
        return {key: _copied(value) for key, value in item.items()}
    if isinstance(item, memoryview):
        return item.tobytes()
    return item.copy() if type(item).__name__ in {"bytearray", "ndarray", "Image"} else item


def kernel_driver(
    session: Session,
    journal: MemoryJournal,
    kernel: str | KernelWork,
    limits: Limits,
    keywords: Mapping[str, Any],
    *,
    patience_ms: int | None,
    detach: bool,
    remark: Mapping[str, str] | None,
) -> Driver:
    """Return the driver of a map over one file. See `Client.run`."""
    options = dict(keywords)
    budget = budget_within(options.pop("max_cost", None), limits)
    work = _kernel_work(kernel, options, limits)
    settings = Settings(
        budget=budget,
        total=1,
        patience_ms=patience_ms,
        detach=detach,
        remark=remark or {},
        tells_all=True,
        value=work.result,
    )
    return Driver(session, work, settings, _file_of(journal))


def kernel_within(work: KernelWork, limits: Limits) -> KernelWork:
    return work if _of_a_task(limits) == Limits() else work.within(_of_a_task(limits).keywords)


def budget_within(max_cost: int | str | None, limits: Limits) -> int | None:
    return budget_of(limits.keywords({"max_cost": max_cost})["max_cost"])


def _of_a_task(limits: Limits) -> Limits:
    """The driver keeps to `max_cost`, over all tasks."""
    return replace(limits, max_cost=None)


def work_of(what: object, options: dict[str, Any], limits: Limits, *, for_channel: bool = False) -> Computation:
    """Return the work of anything that can be mapped, except a function."""
    if isinstance(what, ProgramWork):
        return cast("Computation", what)
    if isinstance(what, Program):
        return ModuleWork(_of_a_task(limits).program(what, options), inline=for_channel)
    if isinstance(what, KernelWork) or (isinstance(what, str) and not Path(what).suffix and not Path(what).is_file()):
        return _kernel_work(what, options, limits)
    if not isinstance(what, str | os.PathLike):
        fix = "give a function, a Program, the path of a module, or the name of a kernel"
        raise Refused(f"a {type(what).__name__} cannot be mapped", field="function", fix=fix)
    # A Program's own `runtime` says what kind of file it is.
    own = {} if options.get("runtime") in {None, *RUNTIMES} else {"runtime": options.pop("runtime")}
    program = Program(what, **_of_a_task(limits).keywords(options))
    return ModuleWork(Limits(runtime=limits.runtime, **limits.choices).program(program, own), inline=for_channel)


def _kernel_work(kernel: str | KernelWork, keywords: dict[str, Any], limits: Limits) -> KernelWork:
    require_runtime(keywords.pop("runtime", None), SANDBOX, "a kernel")
    if not isinstance(kernel, str):
        refuse_unknown(keywords, "a KernelWork", fix="give it to the KernelWork")
        return kernel_within(kernel, limits.tightened(keywords))
    if kernel not in names():
        fix = f"name one of {', '.join(names())}; for a module of your own, give Program(path)"
        raise Refused(f"there is no kernel {kernel!r}", field="kernel", fix=fix)
    others = ("options", "fuel_limit", "lock", "source")
    refuse_unknown(keywords, "a kernel", others, "its own options go into options={...}")
    return KernelWork(kernel, **_of_a_task(limits).keywords(keywords))


def _file_of(journal: MemoryJournal) -> Path | None:
    return journal.path if isinstance(journal, Journal) else None


def _is_huge_range(items: Sized) -> bool:
    """`len` overflows for such a range, which people write for "as many as I take"."""
    return isinstance(items, range) and (items.stop - items.start) // items.step >= 2**31


async def _zip(iterables: Sequence[Iterable[Any] | AsyncIterable[Any]]) -> AsyncIterator[tuple[Any, ...]]:
    sources = [aiter(items) if isinstance(items, AsyncIterable) else iter(items) for items in iterables]
    while True:
        row = []
        for source in sources:
            try:
                row.append(await anext(source) if isinstance(source, AsyncIterator) else next(source))
            except StopIteration, StopAsyncIteration:
                return
        yield tuple(row)
