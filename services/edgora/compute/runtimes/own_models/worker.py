"""The process that runs one model natively: it loads the model, confines itself, tests itself, and serves its node.

Its arguments are the model's folder and the descriptor of its channel. The node sets its limits from outside.
"""

import ctypes
import platform
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec

from edgora.compute.processor import vector_features
from edgora.compute.runtimes.children.channel import Channel
from edgora.compute.runtimes.children.system import yield_to_node
from edgora.compute.runtimes.own_models import confinement
from edgora.compute.runtimes.own_models.folder import GRAPH_FILE, Card, read_card
from edgora.compute.runtimes.own_models.generating.serving import GeneratingModel
from edgora.compute.runtimes.own_models.long_attention import long_attention_digest
from edgora.compute.runtimes.own_models.messages import Answer, Ready, Request, receive, send
from edgora.compute.runtimes.own_models.session import (
    Array,
    RunFailed,
    Session,
    aligned,
    return_free_memory,
    trial_inputs,
    version,
)
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.classes import MARK_BYTES
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.tasks.models import ELEMENT_TYPES, Tensor, pack_tensors, unpack_tensors

_REVISION: Final = 2
"""Raise it with any change to the output, fuel or trace of a run. Servers of two releases are then in two classes."""
_TYPE_NUMBERS: Final = {kind.name: number for number, kind in ELEMENT_TYPES.items()}
_LIBRARY_FUNCTIONS: Final = ("cosf", "erff", "expf", "log1pf", "logf", "sinf", "tanhf")
_MAX_FAILURE_LENGTH: Final = 2_000
_SOURCE_LINE: Final = re.compile(r"/[\w./+-]+\.(?:cc|cpp|h):\d+ ")
"""Where onnxruntime was built differs among its wheels, and in a pack the cause of a failure is part of the output."""


def _machine() -> bytes:
    """Return what could change the bits of other inputs than the self-test's: kernels for other shapes and lengths, and libm."""
    samples = []
    for name in _LIBRARY_FUNCTIONS:
        function = ctypes.CFUNCTYPE(ctypes.c_float, ctypes.c_float)((name, ctypes.CDLL(None)))
        samples += [function(step / 251) for step in range(1, 1000)]
    library = version(), long_attention_digest()
    return msgspec.msgpack.encode((_REVISION, library, platform.machine(), vector_features(), samples))


class _Model:
    def __init__(self, home: Path, card: Card) -> None:
        self._card = card
        self._session = Session(home / GRAPH_FILE)

    def _run(self, inputs: Mapping[str, Array], outputs: Sequence[str]) -> tuple[bytes, bytes]:
        """Return the task's output, and the trace that proves the run."""
        activation, *arrays = self._session.run(inputs, [self._card.activation, *outputs])
        tensors = (
            Tensor(name, _TYPE_NUMBERS[array.dtype.name], array.shape, array.tobytes())
            for name, array in zip(outputs, arrays, strict=True)
        )
        return ProgramOutput(pack_tensors(tensors)).pack(), sha256(activation.tobytes()).digest()

    def self_test(self, machine: bytes) -> bytes:
        """Return the mark of this server's class. Raises RunFailed."""
        card = self._card
        *runs, repeated = (
            sha256(b"".join(self._run(trial_inputs(card.inputs, lengths), card.outputs))).digest()
            for lengths in (*card.trials, card.trials[0])
        )
        if repeated != runs[0]:
            raise RunFailed("two runs on one input differ, so no audit could repeat a run")
        nameless = msgspec.structs.replace(card, name="")
        return sha256(msgspec.msgpack.encode((machine, nameless, runs))).digest()[:MARK_BYTES]

    def serve_next(self, channel: Channel) -> None:
        send(channel, *self._answer(*receive(channel, Request)))

    def _answer(self, request: Request, packed: bytes) -> tuple[Answer, bytes]:
        try:
            inputs = {t.name: aligned(t.data, ELEMENT_TYPES[t.type].name, t.shape) for t in unpack_tensors(packed)}
            output, trace = self._run(inputs, request.outputs)
        except MemoryError:
            return Answer("no memory"), b""
        except (RunFailed, TypeError, ValueError) as error:  # numpy refuses strings, and absurd empty arrays
            return Answer("failed", failure=_SOURCE_LINE.sub("", str(error))[:_MAX_FAILURE_LENGTH]), b""
        if len(output) > request.most_bytes:
            return Answer("too long", trace, len(output)), b""
        return Answer("done", trace, len(output)), output


def _serve(home: Path, channel: Channel) -> None:
    try:
        yield_to_node()
        confinement.forbid_network()  # before onnxruntime is imported
        card, machine = read_card(home), _machine()
        model = _Model(home, card) if isinstance(card, Card) else GeneratingModel(home, card)
        return_free_memory()  # loading needs more than staying
        confinement.forbid_all_but_computing()
        mark = model.self_test(machine)
    except Unavailable as error:
        send(channel, Ready(failure=error.detail, fix=error.fix))
        return
    except (RunFailed, OSError, ImportError, msgspec.DecodeError) as error:
        send(channel, Ready(failure=str(error)[:_MAX_FAILURE_LENGTH]))
        return
    send(channel, Ready(mark))
    while True:
        model.serve_next(channel)


if __name__ == "__main__":
    with suppress(ConnectionError):  # the node is gone
        _serve(Path(sys.argv[1]), Channel(int(sys.argv[2])))
