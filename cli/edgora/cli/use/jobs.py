"""The options that say what to compute and within which limits. `edgora quote` and `edgora submit` share them."""

import functools
import inspect
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Any, Final

import typer
from typer.core import TyperCommand, TyperOption

from edgora.cli.output import progress
from edgora.cli.use.limits import LimitOptions, limit_option, parameters_of
from edgora.client.tools import LIMITS, parse_bytes
from edgora.foundation.systems import shell_line
from edgora.kernels import names
from edgora.wire.errors import Refused

_WORDS: Final = "edgora.words"
_PROGRAM: Final = "Your own program"

Files = Annotated[
    list[str] | None,
    typer.Option(
        "--file",
        metavar="[NAME=]PATH",
        help="A file or folder that the program may read; may be repeated. It is encrypted, and uploaded only once.",
        rich_help_panel=_PROGRAM,
    ),
]
PublicFiles = Annotated[
    list[str] | None,
    typer.Option(
        "--public-file",
        metavar="[NAME=]PATH",
        help="Like --file, but anybody may read it, and all users share one copy.",
        rich_help_panel=_PROGRAM,
    ),
]
Env = Annotated[
    list[str] | None,
    typer.Option(
        "--env",
        metavar="NAME[=VALUE]",
        help="A variable for the program; may be repeated. NAME alone passes on yours.",
        rich_help_panel=_PROGRAM,
    ),
]
OutDir = Annotated[
    Path | None,
    typer.Option("--out-dir", help="Save the files that the program writes in this folder.", rich_help_panel=_PROGRAM),
]


@dataclass(frozen=True, kw_only=True)
class SubmitOptions(LimitOptions):
    """Each field but `words` is an option or an argument of the commands."""

    file: Annotated[
        Path | None,
        typer.Argument(
            help="Input file; - for stdin. For sobel and blur: a picture. For a module: its stdin. Alone: a Python script to run."
        ),
    ] = None
    kernel: Annotated[str | None, typer.Option("--kernel", help=f"What to compute: {', '.join(names())}.")] = None
    module: Annotated[
        Path | None,
        typer.Option(
            "--module",
            help="Your own program (.wasm, .wat, .py; - for stdin), instead of --kernel. Its arguments follow --.",
            rich_help_panel=_PROGRAM,
        ),
    ] = None
    arg: Annotated[
        list[str] | None, typer.Option("--arg", help="Argument of the kernel: name=value; may be repeated.")
    ] = None
    files: Files = None
    public_files: PublicFiles = None
    env: Env = None
    packages: Annotated[
        list[str] | None,
        typer.Option(
            "--package",
            help="An installed package that a script needs, besides those that it is seen to import; may be repeated.",
            rich_help_panel=_PROGRAM,
        ),
    ] = None
    seed: Annotated[
        int | None,
        typer.Option(
            "--seed",
            help="Make the run repeat exactly. By default it gets fresh random bytes and your date.",
            rich_help_panel=_PROGRAM,
        ),
    ] = None
    accept_differences: Annotated[
        bool,
        typer.Option(
            "--accept-differences",
            help="Take a script's result even if the script has missed a file, a variable or an input that you have.",
            rich_help_panel=_PROGRAM,
        ),
    ] = False
    fuel_limit: Annotated[int | None, limit_option("--fuel-limit", "The most fuel. Default: as much as is needed.")] = (
        None
    )
    max_output: Annotated[
        str | None,
        limit_option("--max-output", "With --module: the most output, such as 5MB. Default: raised as needed.", "SIZE"),
    ] = None
    words: Sequence[str] = ()
    """What follows `--`."""

    @property
    def output_bytes(self) -> int | None:
        """Raises Refused if --max-output is not a size."""
        return None if self.max_output is None else parse_bytes(self.max_output, "max_output")

    @property
    def is_script(self) -> bool:
        return self.module is not None and self.module.suffix.lower() == ".py"

    @property
    def is_metered_by_hand(self) -> bool:
        """Whether a module is given --fuel-limit and nothing else of a program. It is then treated like a kernel."""
        of_programs = (self.files, self.public_files, self.env, self.words, self.verify, self.memory, self.max_cost)
        is_plain = self.seconds is None and self.seed is None and not any(of_programs) and not self.is_script
        return self.fuel_limit is not None and is_plain

    def checked(self) -> "SubmitOptions":
        """Return the job with FILE in its place, if that followed `--`. Raises Refused for options that do not fit."""
        if (
            self.kernel is None
            and self.module is None
            and (script := replace(self, module=self.file, file=None)).is_script
        ):
            return script.checked()
        if (self.kernel is None) == (self.module is None):
            fix = f"or name a script.py; kernels: {', '.join(names())}"
            if self.kernel is None and self.file is not None and self.file.suffix.lower() in {".wasm", ".wat"}:
                fix = f"to run that program, write --module {shell_line(self.file)}"
            raise Refused("give either --kernel or --module", field="kernel", fix=fix)
        if self.packages and not self.is_script:
            raise Refused("--package is for a Python script", field="package", fix="leave it out")
        if self.file is None and len(self.words) == 1:
            (word,) = self.words
            with_input = replace(self, file=Path(word), words=())
            if self.kernel is not None:
                return with_input.checked()
            if with_input.is_metered_by_hand and (word == "-" or (Path(word).exists() and not Path(word).is_dir())):
                progress.print(f"{word} is the standard input; to make it an argument, leave out --fuel-limit")
                return with_input
        for option, value in (
            ("file", self.files),
            ("public-file", self.public_files),
            ("env", self.env),
            ("max-output", self.max_output),
            ("seed", self.seed is not None),
        ):
            if value and self.kernel is not None:
                raise Refused(f"--{option} is for your own program", field=option, fix="leave it out, or use --module")
        if self.words and self.kernel is not None:
            raise Refused("a kernel takes no arguments after --", field="arg", fix="give each as --arg name=value")
        return self


class ProgramCommand(TyperCommand):
    """A command that keeps the words after `--` apart from its own arguments; see `words_of`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        options = [param for param in self.params if isinstance(param, TyperOption) and not param.is_flag]
        with_value = {name for option in options for name in option.opts}
        end = 0
        while end < len(args) and args[end] != "--":
            end += 2 if args[end] in with_value else 1  # a value may be "--" too
        ctx.meta[_WORDS] = args[end + 1 :]
        return super().parse_args(ctx, args[:end])


def words_of(context: typer.Context) -> Sequence[str]:
    """Return the words after `--` of a `ProgramCommand`."""
    words: Sequence[str] = context.meta[_WORDS]
    return words


def takes_job[T](command: Callable[..., T]) -> Callable[..., T]:
    """Let typer see the fields of `SubmitOptions` in place of a command's first parameter."""
    signature = inspect.signature(command)
    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    options = sorted(parameters_of(SubmitOptions)[:-1], key=lambda option: option.name in LIMITS)

    @functools.wraps(command)
    def run(context: typer.Context, **given: Any) -> T:
        job = SubmitOptions(**{option.name: given.pop(option.name) for option in options}, words=words_of(context))
        return command(job, **given)

    context = inspect.Parameter("context", kind, annotation=typer.Context)
    _, *others = signature.parameters.values()
    vars(run)["__signature__"] = signature.replace(parameters=[context, *options, *others])
    return run
