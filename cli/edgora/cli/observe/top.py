"""`edgora top` monitors a platform in the terminal. `edgora why` explains what one task is waiting for.

Neither command needs a key. With --once, or without a terminal, `top` prints the screen once and exits.

Exit codes: 0 success, 1 no node answered, 2 bad usage or no such task.
"""

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Annotated

import typer
from rich.live import Live

from edgora.cli.observe.top_model import Panel, json_document
from edgora.cli.observe.top_screen import PANEL_BY_KEY, Screen
from edgora.cli.observe.top_source import NodePoller, query_nodes
from edgora.cli.options import TIMEOUT_S, Json, Timeout, nodes_or_local
from edgora.cli.output import CommandResult, cli_command, console, print_json, progress
from edgora.client.tools import unhex
from edgora.foundation.stopping import until_first_ends
from edgora.outbound.clients import async_http_client
from edgora.wire import rest
from edgora.wire.errors import NotFound, Refused, Unavailable

SeedNodeUrls = Annotated[
    list[str] | None,
    typer.Option(
        "--node",
        envvar="EDGORA_NODE",
        help="URL of a node; may be repeated. Other nodes are discovered from it and used if it fails.",
    ),
]
_RECENT_TASKS = 200
"""The number of newest tasks that are searched for a prefix of a task id."""
_TASK_ID_LENGTH = 66
"""The length of a full task id: "0x" and 64 hex digits."""


# ---- top -------------------------------------------------------------------------------------------------------------


@cli_command()
def top(
    node: SeedNodeUrls = None,
    once: Annotated[bool, typer.Option("--once", help="Print the screen once and exit.")] = False,
    panels: Annotated[
        str, typer.Option("--panels", help=f"What to show, with commas between: {', '.join(Panel)}.")
    ] = ",".join(Panel),
    timeout: Timeout = TIMEOUT_S,
    every: Annotated[float, typer.Option("--every", min=0.2, help="Seconds between refreshes.")] = 1.0,
    as_json: Json = False,
) -> None:
    """Watch tasks, allocation rounds, the ledger and the servers.

    The keys t, r, l and s show or hide these panels; q quits.
    """
    is_terminal = console.is_terminal and not console.is_dumb_terminal

    async def run() -> None:
        visible = _parse_panels(panels)
        async with async_http_client() as http:
            poller = NodePoller(http, nodes_or_local(node), timeout)
            if as_json:
                print_json(json_document(await poller.poll()))
            elif once or not is_terminal:
                if not once:
                    progress.print("edgora top: output is not a terminal, so the screen is printed once")
                screen = Screen(visible, whole=True)  # not cut to the terminal's height
                screen.picture = await poller.poll()
                console.print(screen, end="")
            else:
                await _run_live(poller, Screen(visible, whole=False), every)

    interactive = is_terminal and not once and not as_json  # then Ctrl-C is a normal way to quit
    with contextlib.suppress(KeyboardInterrupt) if interactive else contextlib.nullcontext():
        asyncio.run(run())


def _parse_panels(text: str) -> list[Panel]:
    names = [name.strip() for name in text.split(",") if name.strip()]
    unknown = sorted(set(names) - set(Panel))
    if unknown or not names:
        raise Refused(
            f"--panels: {unknown[0] if unknown else 'nothing'} is not a panel",
            field="panels",
            fix=f"choose from {', '.join(Panel)}",
        )
    return [Panel(name) for name in names]


async def _run_live(poller: NodePoller, screen: Screen, every_s: float) -> None:
    """Redraw the screen until the user quits. If no node answers, show the error and keep polling."""
    with Live(screen, console=console, screen=True, auto_refresh=False) as live:

        async def poll() -> None:
            while True:
                try:
                    screen.picture = await poller.poll()
                    screen.trouble = None
                except Unavailable as error:
                    screen.trouble = f"{error.detail}; trying again"
                live.refresh()
                await asyncio.sleep(every_s)

        await until_first_ends(poll(), _handle_keys(screen, live))


async def _handle_keys(screen: Screen, live: Live) -> None:
    """Handle key presses until the user presses q."""
    async for key in _read_keys():
        if key in {"q", "Q"}:
            return
        if key in PANEL_BY_KEY:
            screen.toggle(PANEL_BY_KEY[key])
        live.refresh()
    await asyncio.Event().wait()  # without a keyboard, run until a signal arrives


async def _read_keys() -> AsyncIterator[str]:
    """Yield keys as they are pressed. Yield nothing if stdin is not a terminal or termios is unavailable."""
    try:
        import termios
        import tty
    except ImportError:
        return
    if not sys.stdin.isatty():
        return
    fd = sys.stdin.fileno()
    loop = asyncio.get_running_loop()
    pressed: asyncio.Queue[str] = asyncio.Queue()

    def read() -> None:
        for key in os.read(fd, 64).decode(errors="replace"):
            pressed.put_nowait(key)

    @contextlib.contextmanager
    def cbreak_mode() -> Iterator[None]:
        saved_mode = termios.tcgetattr(fd)
        tty.setcbreak(fd)
        loop.add_reader(fd, read)
        try:
            yield
        finally:
            loop.remove_reader(fd)
            termios.tcsetattr(fd, termios.TCSADRAIN, saved_mode)

    with cbreak_mode():
        while True:
            yield await pressed.get()


# ---- why -------------------------------------------------------------------------------------------------------------


@cli_command()
def why(
    task: Annotated[str, typer.Argument(help="Id of the task, 0x-hex. A prefix is enough for a recent task.")],
    node: SeedNodeUrls = None,
    timeout: Timeout = TIMEOUT_S,
) -> CommandResult:
    """Explain what a task is waiting for, or how it ended.

    Also explains why the task went to its server and not to another.
    """

    async def fetch(poller: NodePoller) -> rest.Why:
        task_id = await _resolve_task_id(poller, task.lower())
        return await poller.get(f"/v1/tasks/{task_id}/why", rest.Why)

    explanation = query_nodes(node, timeout, fetch)
    lines = [f"{explanation.state}: {explanation.sentence}"]
    if explanation.choice is not None and explanation.choice.server is not None:
        lines.append(f"it went to server {explanation.choice.server}")
        lines += [f"  not to {other.server}: {other.reason.sentence}" for other in explanation.choice.alternatives]
    return CommandResult(explanation, *lines)


async def _resolve_task_id(poller: NodePoller, text: str) -> str:
    if len(text) == _TASK_ID_LENGTH:
        unhex(text)  # raises WireError unless it is hex
        return text
    if not text.startswith("0x") or not all(char in "0123456789abcdef" for char in text[2:]):
        raise Refused(f"{text} is not a task id", field="task", fix="give 0x and hexadecimal digits")
    page = await poller.get(f"/v1/tasks?limit={_RECENT_TASKS}", rest.TaskPage)
    matches = [task.id for task in page.items if task.id.startswith(text)]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise Refused(f"{text} matches {len(matches)} of the newest tasks; give a longer prefix", field="task")
    raise NotFound(
        f"none of the newest {len(page.items)} tasks begins with {text}", field="task", fix="give the whole id"
    )


def app_commands(app: typer.Typer) -> None:
    app.command()(top)
    app.command()(why)
