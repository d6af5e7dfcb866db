"""Turns a conversation into the tokens that a model reads, by the model's own template and tokenizer."""

import json
import re
from collections.abc import Sequence
from hashlib import sha256
from typing import Any, Final

import numpy as np
from tokenizers import AddedToken, Tokenizer

from edgora.compute.runtimes.own_models.generating.library import SOURCE_TOKENIZER_FILE, LoadedModel
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import LongChatCall, LongMessage, Tool, parse_object

CALL_OPENING: Final = "<tool_call>"
"""In the templates of Hermes, Qwen and others, a call of a tool is JSON that follows this text."""
_CONTROL_MARK: Final = "\0"
"""It stands before each control token that the template wrote. No message can have it."""


class PromptEncoder:
    """Encodes the prompts of one model. What looks like a control token in a user's text stays text."""

    def __init__(self, loaded: LoadedModel) -> None:
        self._library = loaded.tokenizer
        self._controls = re.compile("|".join(map(re.escape, loaded.control_tokens())) or "(?!)")
        self._tokenizer: Tokenizer | None = None
        if (path := loaded.folder / SOURCE_TOKENIZER_FILE).is_file():
            self._tokenizer = Tokenizer.from_file(str(path))
            self._control_ids = _add_marked_controls(self._tokenizer, loaded.settings("tokenizer.json"))
        try:
            shown = self._render([{"role": "user", "content": "Hi"}], [_described(Tool("a_probe", "A probe.", "{}"))])
        except RuntimeError:
            shown = ""
        self.knows_tools = all(part in shown for part in ("a_probe", CALL_OPENING, '"arguments"'))

    def encode(self, call: LongChatCall) -> Array:
        """Raises Refused."""
        messages, tools = list(map(self._message, call.messages)), list(map(_described, call.tools))
        begun = messages.pop()["content"] if call.continues and len(messages) > 1 else ""
        if tools and call.requires_tool and not self.knows_tools:
            listed = "\n".join(json.dumps(tool["function"], ensure_ascii=False) for tool in tools)
            request = f"Answer by calling one of these functions in JSON:\n{listed}\n\n"
            messages[0]["content"] = request + messages[0]["content"]
        seam = sha256(encode(call)).hexdigest()[:16]
        messages, tools, begun = self._with_seams([messages, tools if self.knows_tools else [], begun], seam)
        return self.encode_parts((self._render(messages, tools) + begun).split(seam))

    def encode_parts(self, parts: Sequence[str]) -> Array:
        """Encode the parts as one text, in which a control token counts only if it stands whole within a part."""
        if self._tokenizer is None:
            return np.concatenate([self._library.encode(part) for part in parts if part])
        text = "".join(self._controls.sub(lambda found: _CONTROL_MARK + found[0], part) for part in parts)
        tokens = self._tokenizer.encode(text, add_special_tokens=False).ids
        return np.array([self._control_ids.get(token, token) for token in tokens], np.int32)

    def _message(self, message: LongMessage) -> dict[str, Any]:
        calls = [{"name": one.name, "arguments": parse_object(one.arguments, "messages")} for one in message.tool_calls]
        if self.knows_tools:
            more = {"tool_calls": [{"type": "function", "function": one} for one in calls]} if calls else {}
            return {"role": message.role, "content": message.content, **more}
        if message.role == "tool":
            return {"role": "user", "content": f"The function returned: {message.content}"}
        lines = message.content, *(json.dumps(one, ensure_ascii=False) for one in calls)
        return {"role": message.role, "content": "\n".join(filter(None, lines))}

    def _with_seams(self, value: Any, seam: str) -> Any:
        """Return a copy in which the seam splits each control token."""
        if isinstance(value, list):
            return [self._with_seams(item, seam) for item in value]
        if isinstance(value, dict):
            return {self._with_seams(key, seam): self._with_seams(item, seam) for key, item in value.items()}
        if not isinstance(value, str):
            return value
        if _CONTROL_MARK in value:  # the library would end the prompt there
            raise Refused("a message has a NUL character")
        return self._controls.sub(lambda found: found[0][0] + seam + found[0][1:], value)

    def _render(self, messages: Sequence[object], tools: Sequence[object]) -> str:
        more = {"tools": json.dumps(tools, ensure_ascii=False)} if tools else {}
        return str(self._library.apply_chat_template(json.dumps(messages, ensure_ascii=False), **more))


def _described(tool: Tool) -> dict[str, Any]:
    parameters = parse_object(tool.parameters, "tools")
    function = {"name": tool.name, "description": tool.description, "parameters": parameters}
    return {"type": "function", "function": function}


def _add_marked_controls(tokenizer: Tokenizer, built: Any) -> dict[int | None, int]:
    """Have the tokenizer know control tokens only behind the mark. Return the model's id for each of its new ones."""
    tokenizer.no_padding()
    tokenizer.no_truncation()
    tokenizer.encode_special_tokens = True
    ids = {}
    for token in built.get("added_tokens", ()):  # the builder has merged those of the model's other files into these
        how = {"lstrip": token["lstrip"], "rstrip": token["rstrip"], "normalized": token["normalized"]}
        text = token["content"]
        if token["special"]:
            tokenizer.add_special_tokens([text])
            text, how["normalized"] = _CONTROL_MARK + text, False
        tokenizer.add_tokens([AddedToken(text, **how)])
        ids[tokenizer.token_to_id(text)] = token["id"]
    return ids
