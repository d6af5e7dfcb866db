"""onnxruntime-genai with the options that fix its bits."""

import importlib
import json
import os
from collections.abc import Generator
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np

from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.tasks.generation import Ending

CONFIG_FILE: Final = "genai_config.json"
SOURCE_TOKENIZER_FILE: Final = "source_tokenizer.json"
"""The model's own tokenizer.json. The builder writes another, which can lack rules such as that for digits."""
_SESSION: Final = {
    "intra_op_num_threads": 1,
    "inter_op_num_threads": 1,
    "log_severity_level": 4,
    "enable_cpu_mem_arena": False,  # both would keep the memory of the largest run for good
    "enable_mem_pattern": False,
}


class Step(NamedTuple):
    """One pass through the model. The counts are those of the run so far."""

    read: int
    generated: int
    logits: Array
    text: str = ""


Steps = Generator[Step, None, Ending]


class PreparedCall(NamedTuple):
    prompt_tokens: int
    most_tokens: int
    steps: Steps
    grammar_fuel: int = 0


class LoadedModel:
    """The library raises RuntimeError."""

    def __init__(self, folder: Path) -> None:
        os.environ["ORT_DISABLE_TELEMETRY"] = "1"
        self.folder, self.library = folder, importlib.import_module("onnxruntime_genai")
        self.library.disable_telemetry_events()
        parts = self.settings(CONFIG_FILE)["model"].keys() & {"encoder", "decoder"}
        config = self.library.Config(str(folder))
        config.clear_providers()
        config.overlay(json.dumps({"model": {part: {"session_options": _SESSION} for part in parts}}))
        self.model = self.library.Model(config)
        self.tokenizer = self.library.Tokenizer(self.model)
        self.end_tokens = frozenset(map(int, self.tokenizer.eos_token_ids))
        search = self.settings(CONFIG_FILE).get("search", {})
        self.repetition_penalty: float = search.get("repetition_penalty", 1)
        self.no_repeat_ngram_size: int = search.get("no_repeat_ngram_size", 0)

    def settings(self, name: str) -> Any:
        """Return one of the model's JSON files, which is empty if it is missing."""
        path = self.folder / name
        return json.loads(path.read_bytes()) if path.is_file() else {}

    def control_tokens(self) -> dict[str, int]:
        added = self.settings("tokenizer.json").get("added_tokens", ())
        return {token["content"]: token["id"] for token in added if token["special"]}

    def generator(self, max_length: int) -> Any:
        """Return a generator that chooses nothing by itself: `take` gives it each token."""
        params = self.library.GeneratorParams(self.model)
        fixed = {"do_sample": False, "num_beams": 1, "random_seed": 0, "no_repeat_ngram_size": 0}
        params.set_search_options(max_length=max_length, **fixed)
        return self.library.Generator(self.model, params)

    @staticmethod
    def text_of(stream: Any, token: int) -> str:
        """A model may write bytes that are no UTF-8."""
        try:
            return str(stream.decode(token))
        except UnicodeDecodeError as error:
            return error.object.decode(errors="replace")


def take(generator: Any, token: int, vocabulary: int) -> None:
    """Have a generator go on with this token, by making it the likeliest. Not every model takes an appended one."""
    only = np.zeros((1, 1, vocabulary), np.float32)
    only[0, 0, token] = 1
    generator.set_logits(only)
    generator.generate_next_token()
