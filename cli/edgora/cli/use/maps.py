"""`edgora map` runs a kernel or a program on each file of a folder, and saves the results in another."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated, Any

import typer

from edgora.cli.options import GenesisId, Json, KeyFile, NodeUrls
from edgora.cli.output import CommandResult, cli_command, console, for_commands, print_wrapped, progress
from edgora.cli.use.costs import telling_gas
from edgora.cli.use.jobs import ProgramCommand, SubmitOptions, takes_job
from edgora.cli.use.orders import FILES_SUFFIX
from edgora.cli.use.programs import build_program, check_out_dir
from edgora.cli.use.submit import ProofFile, check_writable, kernel_work
from edgora.cli.use.ue_client import open_client
from edgora.client import Client, KernelResult, Result
from edgora.client.tools import NamedProof, advertisers, budget_of, format_bytes, format_money, live_sellers
from edgora.kernels.bundled import result_suffix
from edgora.wire.errors import Refused
from edgora.wire.units import shown_price

_STDOUT_SUFFIX = ".out"
_SUFFIX = re.compile(r"\.(?:[A-Za-z][A-Za-z0-9]{0,7}|7z|3[a-z]{2})")
"""What names a file's type. The ends of "Apache-2.0" and "run.17" do not."""


@cli_command(needs_extra="chain")
@takes_job
def map_folder(
    job: SubmitOptions,
    out_dir: Annotated[Path | None, typer.Option("--out-dir", help="Save the results in this folder.")] = None,
    pattern: Annotated[str, typer.Option("--glob", help="Take only the files that match, such as '*.jpg'.")] = "*",
    proof: ProofFile = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before signing. --json implies this.")] = False,
    as_json: Json = False,
) -> None:
    """Run a kernel or a program on each file of a folder.

    Many servers work at once. FILE is the folder. Each of its files is the kernel's input, or the program's standard input:

    edgora map photos/ --kernel sobel --out-dir edges/ --max-cost 0.001ether

    A file that fails is reported, and the others go on. After an interruption, run the same again: nothing is paid twice.
    """
    job = job.checked()
    if job.file is None or not job.file.is_dir():
        raise Refused(f"{job.file or 'FILE'} is not a folder", field="FILE", fix="for one file, use `edgora submit`")
    if out_dir is None:
        raise Refused("the results need a folder", field="out_dir", fix="add --out-dir FOLDER")
    check_out_dir(out_dir)
    check_writable(None, proof)
    budget = budget_of(job.max_cost)
    work = build_program(replace(job, file=None, max_cost=None)) if job.kernel is None else kernel_work(job)
    files = _listed(job.file, pattern, out_dir, proof)
    suffix = _STDOUT_SUFFIX if job.kernel is None else result_suffix(job.kernel)
    names = _result_names([file.relative_to(job.file) for file in files], suffix)
    failed: dict[int, dict[str, str]] = {}
    with open_client(node, key, genesis_id) as client, telling_gas(client):
        if not as_json:
            print_wrapped(progress, _terms(client, files, budget))
            if not yes and not typer.confirm("sign and submit?", err=True):
                raise typer.Exit(1)
        named = None if proof is None else NamedProof(proof, names.__getitem__)
        results = client.map(work, files, ordered=False, return_exceptions=True, max_cost=budget, proof=named)
        for index, result in results.indexed():
            if isinstance(result, Exception):
                failed[index] = {"file": str(files[index]), "error": str(result)}
                told = f"{files[index]}: {result}" if not str(result).startswith(f"{files[index]} ") else str(result)
                fix = result.fix and for_commands(result.fix) if isinstance(result, Refused) else None
                print_wrapped(progress, f"{told}; fix: {fix}" if fix else told, style="red")
            else:
                _save(result, out_dir / names[index])
    spent = results.progress
    document: dict[str, Any] = {
        "files": len(files),
        "saved": len(files) - len(failed),
        "failed": [failed[index] for index in sorted(failed)],
        **{name: value for name, value in asdict(spent).items() if name in {"seconds", "tasks", "repeated"}},
        "cost_wei": str(spent.cost),
        "wasted_wei": str(spent.wasted),
        "out_dir": str(out_dir),
        "proof": proof and str(proof),
    }
    lines = [
        str(spent),
        f"{document['saved']:,} results in {out_dir}" + (f"; {len(failed):,} failed" if failed else ""),
    ]
    lines += [] if proof is None else [f"proof in {proof}"]
    for line in () if as_json else lines:
        print_wrapped(console, line)
    CommandResult(document, success=not failed).emit(as_json=as_json)


def _terms(client: Client, files: Sequence[Path], budget: int | None) -> str:
    asks = sorted(seller.terms.fine_ask for seller in live_sellers(advertisers(client.servers())))
    limit = "only your deposit limits the cost" if budget is None else f"all cost {format_money(budget)} at most"
    return (
        f"{len(files):,} files with {format_bytes(sum(file.stat().st_size for file in files))}; "
        f"{len(asks)} servers ask {shown_price(asks[0])} to {shown_price(asks[-1])} gwei/Mfuel; {limit}"
    )


def _listed(folder: Path, pattern: str, out_dir: Path, proof: Path | None) -> list[Path]:
    """Return the files in and below a folder, without hidden ones and without what an earlier run has written."""
    results = out_dir.resolve()
    if folder.resolve().is_relative_to(results):
        detail = f"results in {out_dir} could overwrite the files of {folder}"
        raise Refused(detail, field="out_dir", fix="name a folder of their own")
    try:
        found = sorted(folder.rglob(pattern))
    except (NotImplementedError, ValueError) as error:
        raise Refused(f"--glob {pattern!r}: {error}", field="glob", fix="write it as '*.jpg'") from None
    own = set() if proof is None else {proof.resolve(), Path(f"{proof}.part").resolve()}
    files = [
        file
        for file in found
        if file.is_file() and not any(name.startswith(".") for name in file.relative_to(folder).parts)
        if not file.resolve().is_relative_to(results) and file.resolve() not in own
    ]
    if not files:
        raise Refused(f"{folder} has no file that matches {pattern}", field="FILE")
    return files


def _result_names(files: Sequence[Path], suffix: str) -> list[str]:
    """Each result has its file's path with a new suffix. Where two would be the same, all keep their old one too."""
    short = [(file.with_suffix("") if _SUFFIX.fullmatch(file.suffix) else file).as_posix() + suffix for file in files]
    is_unique = max(Counter(map(str.casefold, short)).values()) == 1
    return short if is_unique else [f"{file.as_posix()}{suffix}" for file in files]


def _save(result: Result | KernelResult, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(result, KernelResult):
        result.save(path)
        return
    path.write_bytes(result.stdout)
    if result.files:
        result.save(path.with_suffix(FILES_SUFFIX))


def app_commands(app: typer.Typer) -> None:
    app.command("map", cls=ProgramCommand)(map_folder)
