"""What the torch programs share beside their algorithm: the run's folder, checkpoints, policy files, a command line.

Importing this module imports torch. `learn.libraries` does so only when torch is to train.
"""

import argparse
import copy
import hashlib
import os
import shlex
import signal
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import numpy as np
import torch
from numpy.typing import NDArray
from torch import nn

from edgora.allocator import papers
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import check_seed
from edgora.allocator.learn.network import MODULE, Arrays, Perceptron, initial_weights, read, read_header, with_prefix
from edgora.allocator.learn.problem import Note, Progress, Stopped, Trained, ignore_progress, never_stop
from edgora.allocator.learn.training import Run
from edgora.wire.errors import EdgoraError, Refused


@dataclass(frozen=True, slots=True)
class Request:
    """The arguments of one training."""

    algo: str
    out: Path
    seed: int
    settings: Settings
    note: Note = ignore_progress
    stopped: Stopped = never_stop
    device: str = "cpu"
    program: str | None = None
    """The digest of a script's text. With it, an edited script is not handed the finished run of its former self."""

    def open_run(
        self, problem: str, settings: Settings, slots: int, *, tensorboard: bool, implied: Settings | None = None
    ) -> Run:
        """Open the folder for a run of `slots` slots. `Run` explains the arguments. Raises Refused."""
        identity = settings if self.program is None else {**settings, "program": self.program}
        if implied is None:
            implied = {key: value for key, value in _former_defaults(self.algo, self.out).items() if key in settings}
        arguments = (self.out, problem, self.algo, self.seed, identity, slots, self.note, self.stopped)
        return Run(*arguments, tensorboard=tensorboard, library="torch", device=self.device, implied=implied)


def _former_defaults(algo: str, out: Path) -> Settings:
    """Return the defaults with which an earlier release began the run in `out`, if its paper has changed them."""
    match read_header(out / "checkpoint.npz"):
        case {"run": {"identity": {"problem": str(name)}}} if name in papers.names() and papers.paper(name).learners:
            learning = papers.load_part(name, "learners")
            return learning.settings_to_resume(algo, out, {}) if hasattr(learning, "settings_to_resume") else {}
        case _:
            return {}


def check_device(device: str) -> None:
    """Raise Refused unless torch can train on this device."""
    try:
        weight = torch.zeros(1, device=device, requires_grad=True)
        weight.item()
        # The first optimiser also imports a large part of torch, which would otherwise count as training time.
        torch.optim.Adam([weight], fused=True)
    except Exception as error:  # which type depends on the device, and on how torch was built
        reason = str(error).strip().partition("\n")[0][:200]
        detail = f"device is {device!r}: torch {torch.__version__} cannot use it: {reason}"
        raise Refused(detail, field="device", fix="use cpu, or a device that this torch has, such as cuda:0") from None


@contextmanager
def torch_defaults() -> Iterator[None]:
    """Use one thread unless OMP_NUM_THREADS is set. Afterwards, restore the caller's threads and random generator.

    The networks are so small that further threads mostly wait for each other.
    """
    threads = torch.get_num_threads()
    if "OMP_NUM_THREADS" not in os.environ:
        torch.set_num_threads(1)
    try:
        with torch.random.fork_rng(devices=[]):
            yield
    finally:
        torch.set_num_threads(threads)


def linear(inputs: int, outputs: int, rng: np.random.Generator) -> nn.Linear:
    """Return an `nn.Linear` with weights of torch's usual distribution, but drawn from `rng`.

    A seed then gives the same first network on every device, and in numpy.
    """
    layer = nn.Linear(inputs, outputs)
    weights = initial_weights(rng, inputs, outputs)
    layer.load_state_dict({name: torch.from_numpy(weights[f"0.{name}"]) for name in ("weight", "bias")})
    return layer


class TorchState:
    """The part of a checkpoint that torch holds: an optimiser, modules, and the cpu's random generator."""

    def __init__(self, optimizer: torch.optim.Optimizer, **modules: nn.Module) -> None:
        self._optimizer = optimizer
        self._modules = nn.ModuleDict(modules)

    def arrays(self) -> Arrays:
        arrays = {"generator": torch.get_rng_state().numpy(), **with_prefix(MODULE, _module_arrays(self._modules))}
        for parameter, state in self._optimizer.state_dict()["state"].items():
            for name, value in state.items():
                arrays[f"optimizer.{parameter}.{name}"] = torch.as_tensor(value).cpu().numpy()
        return arrays

    def load_arrays(self, arrays: Arrays) -> None:
        torch.set_rng_state(torch.tensor(arrays["generator"]))
        _restore_module(self._modules, arrays)
        state: dict[int, dict[str, torch.Tensor]] = {}
        for key, array in arrays.items():
            if key.startswith("optimizer."):
                _, parameter, name = key.split(".", 2)
                state.setdefault(int(parameter), {})[name] = torch.tensor(array)
        self._optimizer.load_state_dict({**self._optimizer.state_dict(), "state": state})


def _module_arrays(module: nn.Module) -> dict[str, NDArray[Any]]:
    return {name: tensor.cpu().numpy() for name, tensor in module.state_dict().items()}


def _restore_module(module: nn.Module, arrays: Arrays) -> None:
    prefix = f"{MODULE}."
    state = {key.removeprefix(prefix): torch.tensor(array) for key, array in arrays.items() if key.startswith(prefix)}
    try:
        module.load_state_dict(state)
    except RuntimeError as error:
        detail = f"the stored weights are those of another network: {' '.join(str(error).split())}"
        raise Refused(detail[:400], field="policy", fix="train this network, in a new folder") from None


def policy_arrays(module: nn.Module, prefix: str, inputs: int) -> Arrays:
    """Return the arrays of a policy file for a module that reads `inputs` features.

    They hold the module's own state. If numpy computes the same outputs from its linear layers with ReLU between them,
    they also hold those layers under `prefix`, and the policy runs without torch.
    """
    module = copy.deepcopy(module).cpu().eval()
    arrays = with_prefix(MODULE, _module_arrays(module))
    layers: dict[str, NDArray[Any]] = {}
    for k, layer in enumerate(part for part in module.modules() if isinstance(part, nn.Linear)):
        layers |= with_prefix(str(k), _module_arrays(layer))
    probe = np.random.default_rng(0).normal(0.0, 3.0, (256, inputs)).astype(np.float32)  # wider than any observation
    with torch.no_grad():
        expected = module(torch.from_numpy(probe)).reshape(len(probe), -1).numpy()
    try:
        computed = Perceptron(layers)(probe)
    except KeyError, ValueError:  # a layer has no bias, or the layers are no chain
        return arrays
    # float32 rounds a hundred times finer than this.
    if computed.shape != expected.shape or np.abs(computed - expected).max() > 1e-4 * np.abs(expected).max():
        return arrays
    return arrays | with_prefix(prefix, layers)


def load_module(path: Path, build: Callable[[str, Settings], nn.Module]) -> nn.Module:
    """Load the module of a policy file, ready to decide on the cpu. Raises Refused.

    `build` makes the module from the algorithm's name and the settings of its training.
    """
    arrays, header = read(path, "policy")
    if not any(name.startswith(f"{MODULE}.") for name in arrays):
        raise Refused(f"policy {path} was not trained in torch", field="policy", fix="name the file as the policy")
    run = header["run"]
    digests = {"program", "instance"}
    module = build(run["algo"], {key: value for key, value in run["settings"].items() if key not in digests})
    _restore_module(module, arrays)
    return module.eval().requires_grad_(requires_grad=False)


def run_script(
    train: Callable[[Request], Trained], script: str, algorithms: Sequence[str], options: Any, out: Path
) -> None:
    """Call `train` as the command line says, and exit with 2 if that is refused. Ctrl-C saves a checkpoint.

    `script` is the program's file, `options` its class of settings, and `out` its default folder.
    """
    defaults = " ".join(f"{key}={_to_json(value)}" for key, value in msgspec.to_builtins(options()).items())
    parser = argparse.ArgumentParser(
        description="Train a policy. The same command resumes from the checkpoint after Ctrl-C or a kill.",
        epilog=f"--set takes the settings of the problem's environment, and these: {defaults}",
    )
    parser.add_argument("--algo", choices=algorithms, default=algorithms[0], help="default: %(default)s")
    parser.add_argument("--out", type=Path, default=out, metavar="DIR", help="the run's folder; default: %(default)s")
    parser.add_argument("--seed", type=int, default=0, metavar="N")
    parser.add_argument("--device", default="cpu", help="cpu (the default), cuda, cuda:1, mps, ...")
    parser.add_argument("--set", type=_parse_setting, action="append", default=[], metavar="KEY=VALUE")
    given = parser.parse_args()

    stop = threading.Event()

    def interrupt(*_: object) -> None:
        stop.set()
        signal.signal(signal.SIGINT, signal.default_int_handler)  # a second Ctrl-C does not wait

    signal.signal(signal.SIGINT, interrupt)
    digest = hashlib.sha256(Path(script).read_bytes()).hexdigest()
    try:
        check_seed(given.seed)
        check_device(given.device)
        settings = {**_former_defaults(given.algo, given.out), **dict(given.set)}
        trained = train(Request(given.algo, given.out, given.seed, settings, _show, stop.is_set, given.device, digest))
    except EdgoraError as error:
        parser.exit(2, f"{parser.prog}: {error.detail}\n" + (f"fix: {error.fix}\n" if error.fix else ""))
    if trained.policy is None:
        print(f"{trained.algo}: stopped after {trained.slots} slots; the same command goes on from here")
    else:
        print(f"{trained.algo}: {trained.slots} slots, {trained.updates} updates, {trained.cpu_s:.1f} s CPU")
        print(f"policy written to {shlex.quote(trained.policy)}")


def _to_json(value: object) -> str:
    return msgspec.json.encode(value).decode()


def _parse_setting(pair: str) -> tuple[str, object]:
    key, separator, text = pair.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError(f"{pair!r} must be KEY=VALUE")
    try:
        return key, msgspec.json.decode(text)
    except msgspec.DecodeError:
        return key, text


def _show(progress: Progress) -> None:
    figures = "".join(f"  {name} {value:.4g}" for name, value in progress.figures.items())
    print(f"{progress.done:,} of {progress.total:,} slots{figures}", file=sys.stderr)
