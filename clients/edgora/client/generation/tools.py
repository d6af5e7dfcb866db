"""Checks the schema and the tools of a request for chat, which have the forms of OpenAI's API."""

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import MAX_TOOLS, TOOL_NAME, FunctionCall, Tool, parse_object

Tools = Sequence[Mapping[str, Any]]
ToolChoice = str | Mapping[str, Any]

_TOOL_FORM = 'give {"name": "weather", "description": "...", "parameters": a JSON schema}; only functions are tools'
_CALL_FORM = 'give {"id": "1", "function": {"name": "weather", "arguments": "{}"}}'


def present(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that are not None."""
    return {name: value for name, value in fields.items() if value is not None}


def checked_text(text: object, field: str) -> str:
    """Half of an emoji, as JavaScript's splitters leave it, becomes a question mark. Raises Refused."""
    if not isinstance(text, str):
        raise Refused(f"{field} is {text!r:.60}", field=field, fix="give a text")
    if (at := text.find("\0")) >= 0:
        fix = "remove it; a file may have been read in the wrong encoding"
        raise Refused(f"{field} has the character '\\x00' at {at:,}", field=field, fix=fix)
    return text.encode(errors="replace").decode()


def schema_text(schema: object, field: str) -> str:
    """Raises Refused."""
    if isinstance(schema, type) and hasattr(schema, "model_json_schema"):
        schema = schema.model_json_schema()
    if not isinstance(schema, Mapping):
        raise Refused(
            f"{field} is {schema!r:.60}", field=field, fix="give a JSON schema as a dict, or a pydantic model"
        )
    return _json_text(schema, field)


def chosen_tools(tools: object, choice: object) -> tuple[tuple[Tool, ...], bool]:
    """Return the tools that the model may call, and whether it must call one. Raises Refused."""
    if not isinstance(tools, list | tuple) or len(tools) > MAX_TOOLS:
        raise Refused(f"the tools are {tools!r:.60}", field="tools", fix=f"give a list of up to {MAX_TOOLS}")
    named: dict[str, Tool] = {}
    for index, given in enumerate(tools):
        tool = _tool(given, f"tools[{index}]")
        if named.setdefault(tool.name, tool) is not tool:
            raise Refused(f"two tools are called {tool.name}", field="tools", fix="rename one")
    if choice == "none":
        return (), False
    if choice == "auto" or (choice == "required" and named):
        return tuple(named.values()), choice == "required"
    fix = f"give auto, none, required, or one of {', '.join(named):.200}" if named else "give tools too"
    name = choice if isinstance(choice, str) else _function(choice, "tool_choice", fix)["name"]
    if name not in named:
        raise Refused(f"tool_choice is {name!r:.60}, and there is no such tool", field="tool_choice", fix=fix)
    return (named[name],), True


def earlier_call(given: object, field: str) -> FunctionCall:
    """Read a call that the model made earlier in the conversation. Raises Refused."""
    function = _function(given, field, _CALL_FORM)
    arguments = function.get("arguments") or "{}"
    text = _json_text(arguments, field) if isinstance(arguments, Mapping) else checked_text(arguments, field)
    parse_object(text, field)
    return FunctionCall(function["name"], text)


def _tool(given: object, field: str) -> Tool:
    function = _function(given, field, _TOOL_FORM)
    for key in function.keys() - {"type", "name", "description", "parameters", "strict"}:  # every call is strict
        if function[key] is not False:
            raise Refused(f"{field} has {key!r:.60}", field=f"{field}.{key!s:.60}", fix=_TOOL_FORM)
    parameters = schema_text(function.get("parameters") or {"type": "object", "properties": {}}, f"{field}.parameters")
    if parse_object(parameters, f"{field}.parameters").get("type", "object") != "object":
        raise Refused(f"the parameters of {field} are no object", field=f"{field}.parameters", fix="wrap them in one")
    return Tool(function["name"], checked_text(function.get("description", ""), f"{field}.description"), parameters)


def _function(given: object, field: str, fix: str) -> dict[str, Any]:
    """OpenAI's chat puts a function's fields under "function", and its Responses do not."""
    outer = present(given) if isinstance(given, Mapping) else {}
    inner = outer.get("function", outer)
    if outer.get("type", "function") != "function" or not isinstance(inner, Mapping) or "name" not in inner:
        raise Refused(f"{field} is {given!r:.60}", field=field, fix=fix)
    if not (isinstance(inner["name"], str) and re.match(TOOL_NAME, inner["name"])):
        fix = "use up to 128 letters, digits and _.:-"
        raise Refused(f"{field} has the name {inner['name']!r:.60}", field=f"{field}.name", fix=fix)
    return present(inner)


def _json_text(value: Mapping[str, Any], field: str) -> str:
    try:
        text = json.dumps(dict(value), ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    except (TypeError, ValueError, RecursionError) as error:
        raise Refused(f"{field} is not JSON: {error}", field=field) from None
    return checked_text(text, field)
