"""Holds an answer to a JSON schema, or to a call of a tool, with llguidance.

onnxruntime-genai has the same library built in. But it binds one grammar to a generator for life, and the generator of
a conversation serves many calls.
"""

import importlib
import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np

from edgora.compute.runtimes.own_models.generating.library import CONFIG_FILE, LoadedModel
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import BAD_GRAMMAR, Tool, parse_object

_LAYOUT: Final = {"whitespace_flexible": False, "item_separator": ", ", "key_separator": ": "}
"""A small model that may write white space can do so without end."""
_MAX_LEXER_STATES: Final = 30_000
"""Each takes up to 2 kB of the memory that every run reserves."""
_NOISE: Final = re.compile(r"^at \d+\(\d+\): (failed to compile JSON schema: )?|(\. Enable '|; either |; try ).*")
"""In an error of llguidance: the place in our grammar, and advice about options that no user has."""
_WIDENING: Final = frozenset(("anyOf", "$ref", "patternProperties", "minProperties"))


class Grammar:
    """Follows one answer, and says which tokens may come next. Every method raises Refused."""

    def __init__(self, matcher: Any, field: str) -> None:
        self._matcher, self._field = matcher, field
        self._raise_error()

    def restrict(self, logits: Array) -> None:
        forbidden = np.frombuffer(self._matcher.compute_logit_bias(), np.uint8)[: len(logits)] == 0
        self._raise_error()
        logits[forbidden] = -np.inf

    def advance(self, token: int) -> bool:
        """Return whether the answer is complete with this token."""
        self._matcher.consume_token(token)
        self._raise_error()
        return bool(self._matcher.is_stopped())

    def _raise_error(self) -> None:
        if self._matcher.is_error():
            cause = _NOISE.sub("", self._matcher.get_error().partition("\n")[0])
            raise Refused(BAD_GRAMMAR.format(self._field) + cause.replace("NoExtensionBias", "no value fits it"))


class GrammarCompiler:
    """Makes grammars for one model. Nothing is shared between them, so none depends on earlier calls."""

    def __init__(self, loaded: LoadedModel) -> None:
        self._library = importlib.import_module("llguidance")
        self.version: str = self._library.get_version()
        self._limits = self._library.LLParserLimits(max_lexer_states=_MAX_LEXER_STATES, verbose_errors=False)
        try:
            self._tokenizer = self._library.LLTokenizer(
                _with_hidden_controls(loaded.settings("tokenizer.json")),
                n_vocab=loaded.settings(CONFIG_FILE)["model"]["vocab_size"],
                eos_token=sorted(loaded.end_tokens),
            )
        except ValueError:  # the model can still chat
            self._tokenizer = None
        else:
            self.for_schema("{}")  # Rust seeds its hash tables at their first use, which a confined process cannot

    def for_schema(self, schema: str) -> Grammar:
        return self._compile(f"start: {_json_rule(parse_object(schema, 'schema'))}", "schema")

    def for_tools(self, tools: Sequence[Tool]) -> Grammar:
        """Return the grammar of one call, which is a JSON object with `name` and `arguments`."""
        heads = (json.dumps(f'{{"name": {json.dumps(tool.name)}, "arguments": ') for tool in tools)
        calls = " | ".join(f"{head} arguments{index}" for index, head in enumerate(heads))
        rules = (
            f"arguments{index}: {_json_rule(parse_object(tool.parameters, 'tools') | {'type': 'object'})}"
            for index, tool in enumerate(tools)
        )
        return self._compile("\n".join((rf'start: "\n"? ({calls}) "}}"', *rules)), "tools")

    def _compile(self, lark: str, field: str) -> Grammar:
        if self._tokenizer is None:
            raise Refused(BAD_GRAMMAR.format(field) + "llguidance does not support this model's tokenizer")
        return Grammar(self._library.LLMatcher(self._tokenizer, lark, log_level=0, limits=self._limits), field)


def _with_hidden_controls(tokenizer: Any) -> str:
    """Rename the control tokens. Where a schema demands the text of one, llguidance would demand the token instead."""
    vocabulary = tokenizer.get("model", {}).get("vocab")
    for token in tokenizer.get("added_tokens", ()):
        name = token["content"]
        if token["special"] or (name.startswith("<") and name.endswith(">")):  # llguidance's own rule
            token.update(content=f"\0{name}", special=True)
            if isinstance(vocabulary, dict) and name in vocabulary:
                vocabulary[token["content"]] = vocabulary.pop(name)
            elif isinstance(vocabulary, list) and token["id"] < len(vocabulary):
                vocabulary[token["id"]][0] = token["content"]
    return json.dumps(tokenizer)


def _json_rule(schema: dict[str, Any]) -> str:
    """An object gets only the properties that it lists, unless the schema joins several descriptions of one object.

    JSON Schema allows others by default, and a small model invents them until its tokens run out.
    """
    parts = list(_subschemas(schema))
    for part in parts:
        _require_tag(part)
    objects = [part for part in parts if isinstance(part.get("properties"), dict)]
    if not any(map(_joins, parts)):
        for part in objects:
            required = part.get("required", [])
            if isinstance(required, list) and all(str(name) in part["properties"] for name in required):
                part.setdefault("additionalProperties", False)
    return f"%json {json.dumps(schema | {'x-guidance': _LAYOUT})}"


def _require_tag(schema: dict[str, Any]) -> None:
    """pydantic needs the tag of a union, but lists none with a default as required. Without it, the choices overlap."""
    match schema, schema.get("required", []):
        case {"oneOf": _, "discriminator": {"propertyName": str(tag)}}, list(required) if tag not in required:
            schema["required"] = [*required, tag]


def _joins(schema: dict[str, Any]) -> bool:
    keys = schema.keys()
    return bool(keys & {"allOf", "oneOf"} or (keys & _WIDENING and keys & {"properties", "required"}))


def _subschemas(schema: object) -> Iterator[dict[str, Any]]:
    if isinstance(schema, list):
        for item in schema:
            yield from _subschemas(item)
    elif isinstance(schema, dict):
        yield schema
        for key, value in schema.items():
            if key in {"properties", "$defs", "definitions"} and isinstance(value, dict):
                yield from _subschemas(list(value.values()))
            elif key in {"items", "prefixItems", "anyOf", "oneOf", "additionalProperties"}:
                yield from _subschemas(value)
