"""`edgora chat` and `edgora transcribe` ask the consortium's generating models."""

import re
import sys
from collections.abc import Iterator
from dataclasses import fields
from pathlib import Path
from typing import Annotated, Any

import typer

from edgora.cli.options import GenesisId, Json, KeyFile, NodeUrls
from edgora.cli.output import CommandResult, cli_command, print_wrapped, progress
from edgora.cli.use.inference import Yes, agreed_client
from edgora.cli.use.limits import LimitOptions, takes_limits
from edgora.cli.use.submit import ProofFile, check_writable
from edgora.client import ChatReply, Client, Segment
from edgora.client.tools import budget_of, format_money, hex0x
from edgora.reading.text import decode_text
from edgora.reading.user_files import read_stream
from edgora.wire.errors import Refused

_MAX_TEXT_BYTES = 2**22
_CONTROL = re.compile("[\0-\x08\x0b-\x1f\x7f-\x9f]")
_Model = Annotated[str, typer.Option("--model", help="A model that the servers have. The default is their largest.")]


def _show(text: str) -> None:
    """A server's text must not steer the terminal."""
    encoding = sys.stdout.encoding or "utf-8"
    text = _CONTROL.sub("\ufffd", text) if sys.stdout.isatty() else text
    sys.stdout.write(text.encode(encoding, "backslashreplace").decode(encoding))
    sys.stdout.flush()


@cli_command()
@takes_limits
def chat(
    limits: LimitOptions,
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[QUESTION]...", help="- stands for stdin. Without a question, a terminal holds a conversation."
        ),
    ] = None,
    system: Annotated[str | None, typer.Option("--system", help="Instructions for the model.")] = None,
    model: _Model = "chat",
    max_tokens: Annotated[int, typer.Option("--max-tokens", min=1, help="The longest answer.")] = 512,
    temperature: Annotated[
        float, typer.Option("--temperature", min=0, max=2, help="0 takes the likeliest tokens.")
    ] = 0.3,
    seed: Annotated[int | None, typer.Option("--seed", help="The same seed gives the same answer.")] = None,
    proof: ProofFile = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: Yes = False,
    as_json: Json = False,
) -> CommandResult:
    """Ask a language model, and read its answer as it is made."""
    is_conversation = not words and sys.stdin.isatty()
    if is_conversation and (as_json or proof):
        raise Refused(
            "--json and --proof are for one question", field="QUESTION", fix='edgora chat "Why is the sky blue?"'
        )
    check_writable(None, proof)
    questions = _typed() if is_conversation else [" ".join(_piped() if word == "-" else word for word in words or "-")]
    messages, left = [{"role": "system", "content": system}] if system else [], budget_of(limits.max_cost)
    options = {"model": model, "max_tokens": max_tokens, "temperature": temperature, "seed": seed}
    options |= limits.keywords("max_cost")
    document: dict[str, Any] = {}
    with agreed_client(node, key, genesis_id, limits.max_cost, asks=not (yes or as_json), quiet=True) as edge:
        for question in questions:
            messages.append({"role": "user", "content": question})
            reply = _answer(edge, {"messages": messages, "max_cost": left, **options}, is_shown=not as_json)
            messages.append({"role": "assistant", "content": reply.text})
            left = None if left is None else max(0, left - reply.cost)
            document = {f.name: getattr(reply, f.name) for f in fields(reply) if f.name not in {"channel", "cost"}}
            document |= {"task": hex0x(reply.task), "cost_wei": str(reply.cost)}
    if proof is not None:
        document["proof"] = str(reply.channel.proof(proof))
    return CommandResult(document)


def _piped() -> str:
    return decode_text(read_stream(sys.stdin.buffer, "stdin", _MAX_TEXT_BYTES, "QUESTION"), "stdin", "QUESTION")


def _typed() -> Iterator[str]:
    progress.print("Ask something. Ctrl-D ends the conversation.", highlight=False)
    try:
        while True:
            if line := progress.input("> ").strip():
                yield line
    except EOFError:
        progress.print()


def _answer(edge: Client, options: dict[str, Any], *, is_shown: bool) -> ChatReply:
    if not is_shown:
        return edge.chat(**options)
    if options["verify"]:
        _show((reply := edge.chat(**options)).text)
    else:
        for text in (stream := edge.chat_stream(**options)):
            _show(text)
        assert stream.reply is not None
        reply = stream.reply
    _show("\n")
    notes = ", verified" * bool(options["verify"]) + "; it was cut: see --max-tokens" * (
        reply.finish_reason == "length"
    )
    print_wrapped(
        progress, f"{reply.tokens:,} tokens of {reply.model} for {format_money(reply.cost)}{notes}", style="dim"
    )
    return reply


@cli_command(needs_extra="audio")
@takes_limits
def transcribe(
    limits: LimitOptions,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="WAV, MP3, M4A, OGG, WebM or FLAC; - is stdin.")],
    language: Annotated[
        str | None, typer.Option("--language", help="A code such as en. By default the model finds it.")
    ] = None,
    model: _Model = "transcribe",
    proof: ProofFile = None,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: Yes = False,
    as_json: Json = False,
) -> CommandResult:
    """Write down what is said in a recording of any length."""
    if proof is not None and proof.resolve() == file.resolve():
        raise Refused("--proof would overwrite the recording", field="proof", fix="name another file")
    check_writable(None, proof)

    def show(segment: Segment) -> None:
        if segment.text and not as_json:
            _show(f"{segment.text}\n")
        if segment.is_cut:
            print_wrapped(progress, f"the model came to no end between {segment.start:.0f} s and {segment.end:.0f} s")
        if progress.is_terminal and (as_json or not sys.stdout.isatty()):
            progress.print(f"{segment.end:,.0f} s are done", end="\r", highlight=False)

    with agreed_client(node, key, genesis_id, limits.max_cost, asks=not (yes or as_json), quiet=True) as edge:
        audio = sys.stdin.buffer if str(file) == "-" else file
        heard = edge.transcribe(audio, model=model, language=language, on_segment=show, **limits.keywords())
    document = {name: getattr(heard, name) for name in ("text", "language", "seconds", "model")}
    shown = ("start", "end", "text", "language", "is_cut")
    document["segments"] = [{name: getattr(segment, name) for name in shown} for segment in heard.segments]
    document["phrases"] = [{"start": one.start, "end": one.end, "text": one.text} for one in heard.phrases]
    if proof is not None and heard.segments:
        document["proof"] = str(heard.channel.proof(proof))
    if not as_json:
        what = f"in the language {heard.language}" if heard.text else "without speech"
        print_wrapped(
            progress, f"{heard.seconds:,.0f} s {what}, by {heard.model} for {format_money(heard.cost)}", style="dim"
        )
    return CommandResult(document | {"cost_wei": str(heard.cost)})


def app_commands(app: typer.Typer) -> None:
    app.command()(chat)
    app.command()(transcribe)
