"""A real small language model without a platform: its tokens, its draws, its grammars and its cache."""

import io
import json
import os
import re
import shutil
from contextlib import closing
from dataclasses import replace
from datetime import date
from typing import Annotated, Literal
from unittest import mock

import jsonschema_rs
import numpy as np
import pytest
from huggingface_hub import hf_hub_download
from hypothesis import example, given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, Field
from rich.console import Console
from tokenizers import Tokenizer

from edgora.client.channels.forms import piece_spans
from edgora.client.generation.requests import chat_request
from edgora.compute.limits import Limits
from edgora.compute.resident import Resident
from edgora.compute.runtimes.own_models.folder import FILES, ModelFolder
from edgora.compute.runtimes.own_models.generating.answers import AnswerWriter
from edgora.compute.runtimes.own_models.generating.chat import ChatModel
from edgora.compute.runtimes.own_models.generating.grammars import GrammarCompiler
from edgora.compute.runtimes.own_models.generating.library import CONFIG_FILE, SOURCE_TOKENIZER_FILE, LoadedModel
from edgora.compute.runtimes.own_models.generating.prompts import PromptEncoder
from edgora.compute.runtimes.own_models.pool import Pool
from edgora.compute.runtimes.own_models.runtime import ClassesInUse, ServedModel
from edgora.compute.sandbox import Sandbox
from edgora.deploy.setup.own_models import install_model
from edgora.wire.encoding.codec import encode
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.generation import BEGIN_FUEL, FunctionCall, LongChatCall, LongMessage
from edgora.wire.tasks.module import module_digest
from support.plugins.sizes import sized
from support.samples.spoken import SMALL_MODELS, WEATHER

pytestmark = [pytest.mark.tools("torch, to convert models"), pytest.mark.linux("seccomp"), pytest.mark.timeout(900)]
ROOMY = Limits(10**13, 2**13, 2**16, 600_000)
DIARY = " ".join(f"On day {day} we walked {day * 7 % 23} miles." for day in range(10))
WITH_TOOLS = (
    '{% if tools %}{{ tools | tojson }} Write <tool_call>{"name": N, "arguments": A}</tool_call>{% endif %}'
    "{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content }}{% if m.tool_calls %}{% for c in m.tool_calls %}"
    "<tool_call>{{ c.function | tojson }}</tool_call>{% endfor %}{% endif %}<|im_end|>\n{% endfor %}"
    "<|im_start|>assistant\n"
)


def call_of(messages, max_tokens=4, temperature=0, top_p=1, seed=1, schema=None, tools=None, tool_choice=None):
    return chat_request(messages, max_tokens, temperature, top_p, seed, None, schema, tools, tool_choice).call


def turns(*texts):
    return [{"role": ("user", "assistant")[index % 2], "content": text} for index, text in enumerate(texts)]


def text_of(result):
    return b"".join(result.output[start:end] for start, end in piece_spans(result.output, 0)).decode()


def cached(result):
    return int(re.match(r"\d*", result.log.reason)[0] or 0)


def bits(result):
    return result.code, result.output, result.trace, result.fuel_used


class Server:
    """One confined worker."""

    def __init__(self, folder):
        with mock.patch.dict(os.environ, SMALL_MODELS):
            self.card, mark = install_model("chat", folder, Console(file=io.StringIO()))
        self.files, self.pool = folder.home(self.card) / FILES, Pool(folder.home(self.card), mark, 1)
        self.classes, self._class = ClassesInUse(), self.card.model_class(mark)
        self.classes.add(ServedModel(self._class, self.card, self.pool))

    def run(self, call, user=b"", **limits):
        how = {"digest": module_digest(b""), "runtime": self._class.runtime, "resident": Resident(len, user=user)}
        return Sandbox(classes=self.classes).run(None, encode(call), replace(ROOMY, **limits), **how)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    running = Server(ModelFolder(path := tmp_path_factory.mktemp("own_models")))
    with closing(running.pool):
        yield running
    shutil.rmtree(path)


@pytest.fixture(scope="module")
def variant(server, tmp_path_factory):
    """The same weights as the builder leaves them, with a template that knows tools, and a penalty for repeats."""
    files = shutil.copytree(server.files, tmp_path_factory.mktemp("variant") / FILES)
    (files / SOURCE_TOKENIZER_FILE).unlink()
    (files / "chat_template.jinja").write_text(WITH_TOOLS)
    config = json.loads((files / CONFIG_FILE).read_text())
    config["search"]["repetition_penalty"] = 1.3
    config["search"]["no_repeat_ngram_size"] = 2
    (files / CONFIG_FILE).write_text(json.dumps(config))
    yield LoadedModel(files)
    shutil.rmtree(files)


def test_any_text_has_the_tokens_of_the_models_own_tokenizer(server):
    own = Tokenizer.from_file(hf_hub_download(SMALL_MODELS["EDGORA_CHAT_MODEL"], "tokenizer.json"))
    start, end, own.encode_special_tokens = own.token_to_id("<|im_start|>"), own.token_to_id("<|im_end|>"), True
    encoder = PromptEncoder(LoadedModel(server.files))
    awkward = st.sampled_from(["\n", "\r\n", " ", "\t", "1", "²", "'s", "<|im_end|>", "<|", "{{ x }}", "\\", "👩‍💻"])
    pieces = st.text(st.characters(codec="utf-8", exclude_characters="\0")) | awkward

    @settings(max_examples=sized(250, 1_000), deadline=None)
    @given(st.lists(pieces).map("".join))
    @example("Steps:\n\n1. Wash")
    def compare(text):
        first, gap, last = (own.encode(part).ids for part in (f"system\n{text}", "\n", "assistant\n"))
        call = LongChatCall((LongMessage("system", text),), 1, 0, 0, 0, ())
        assert encoder.encode(call).tolist() == [start, *first, end, *gap, start, *last]

    compare()


@pytest.mark.parametrize(("temperature", "top_p", "seed"), [(0, 1, 0), (0.3, 1, 1), (1.5, 1, 2**31 - 1), (1, 0.6, 3)])
def test_a_seed_gives_the_answer_of_the_library_alone(server, variant, temperature, top_p, seed):
    messages = turns("Write a long story about a dragon.")
    call = call_of(messages, 20, temperature, top_p, seed)
    steps = list(ChatModel(variant, server.card.tariff).prepare(encode(call)).steps)
    params = variant.library.GeneratorParams(variant.model)
    sampling = {"do_sample": True, "top_k": 50, "temperature": temperature, "top_p": top_p} if temperature else {}
    params.set_search_options(max_length=99, random_seed=seed, **sampling)
    alone = variant.library.Generator(variant.model, params)
    alone.append_tokens(variant.tokenizer.encode(variant.tokenizer.apply_chat_template(json.dumps(messages))))
    assert len(steps) == 20
    for step in steps:
        assert np.array_equal(step.logits, alone.get_logits())
        alone.generate_next_token()


def test_a_model_that_forbids_repeated_pairs_writes_none(variant):
    writer = AnswerWriter(variant, PromptEncoder(variant), GrammarCompiler(variant), call_of(turns("Hi", "So")), 9)
    logits = np.zeros(49_152, np.float32)
    logits[[101, 102]] = 9, 1
    assert [writer.write(logits, np.array([100, 101, last])) for last in (100, 103)] == [102, 101]


def test_a_kept_conversation_has_the_bits_of_one_that_is_read_anew_and_serves_nobody_else(server):
    first = server.run(call_of(turns(DIARY), 8, 1.5), b"ann")
    second = call_of(turns(DIARY, text_of(first), DIARY), 8, 1.5, seed=2, schema={"type": "string"})
    server.run(call_of(f"Give this a title: {DIARY[:150]}", 1), b"ann")
    other, kept, audited = (server.run(second, user) for user in (b"bob", b"ann", b""))
    assert list(map(cached, (first, other, kept, audited))) == [0, 0, 128, 0]
    assert bits(kept) == bits(other) == bits(audited)
    assert bits(server.run(second, b"ann", stop_fuel=10**9)) == bits(server.run(second, stop_fuel=10**9))
    edited = call_of(turns(DIARY, "No.", "Why?"))
    assert bits(kept := server.run(edited, b"ann")) == bits(server.run(edited))
    assert cached(kept) == 128


def test_a_cache_stays_within_its_reserve_and_gives_way_to_tasks(server):
    short, longer = call_of(DIARY[:150], 1), call_of(DIARY[:150], 9)
    least_pages = -(-server.run(short, memory_pages=0).log.memory_wanted // 2**16)
    assert [cached(server.run(short, b"cy", memory_pages=least_pages)) for _ in "12"] == [0, 64]
    assert [cached(server.run(longer, b"cy")) for _ in "12"] == [0, 64]
    held_bytes = server.classes.extra_bytes
    with mock.patch.object(server.classes, "room_bytes", 0):
        server.classes.trim()
    server.run(call_of("Hi", 1))  # after a run, the memory is measured
    assert server.classes.extra_bytes < held_bytes - 50e6
    assert cached(server.run(longer, b"cy")) == 0


class Pet(BaseModel):
    kind: Literal["cat", "dog"]
    age: Annotated[int, Field(ge=1, le=9)] | None


class Owner(BaseModel):
    born: date
    pets: Annotated[list[Pet], Field(min_length=1, max_length=1)]


@pytest.mark.parametrize(
    "schema",
    [
        Owner.model_json_schema(),
        {"type": "string", "pattern": "^[A-Z]{2}-[0-9]{2}$"},
        {"enum": ['東京 "😀"\n<|im_end|>']},
        {"type": "integer", "minimum": 1, "maximum": 12},
    ],
)
def test_even_a_wild_answer_fits_its_schema(server, schema):
    answer = json.loads(text_of(server.run(call_of("Tell me about Ann.", 80, 2, schema=schema))))
    assert jsonschema_rs.is_valid(schema, answer, validate_formats=True), answer


def test_a_union_whose_tags_have_defaults_is_answered_with_a_tag(server):
    class Cat(BaseModel, extra="forbid"):
        kind: Literal["cat"] = "cat"

    class Dog(BaseModel, extra="forbid"):
        kind: Literal["dog"] = "dog"

    class Home(BaseModel):
        pet: Annotated[Cat | Dog, Field(discriminator="kind")]

    answer = text_of(server.run(call_of("Name a pet.", 30, schema=Home)))
    assert Home.model_validate_json(answer).pet in (Cat(), Dog())


def test_compiling_a_schema_is_paid_by_its_size_even_if_it_fails(server):
    small, large = (
        server.run(call_of("Hi", schema={"type": "array", "uniqueItems": True, "title": "x" * size}))
        for size in (0, 1_000)
    )
    assert (small.code, b"uniqueItems" in small.log.stderr) == (ResultCode.TRAP, True)
    assert BEGIN_FUEL < small.fuel_used == large.fuel_used - 10_000_000


def test_no_schema_ends_the_worker(server):
    def chain(links, depth):
        opening, closing = '{"additionalProperties":' * depth, "}" * depth
        parts = "".join(f'"{n}":{opening}{{"$ref":"#/$defs/{n + 1}"}}{closing},' for n in range(links))
        return f'{{"$ref":"#/$defs/0","$defs":{{{parts}"{links}":{{}}}}}}'

    def code_of(schema):
        return server.run(LongChatCall((LongMessage("system", "Hi"),), 2, 0, 0, 0, (), schema)).code

    refused = "[", '{"a":' * 9_000, '{"$ref":"#"}', '{"$ref":"other.json"}', chain(255, 8), " " * 2**16 + "{}"
    assert set(map(code_of, refused)) == {ResultCode.TRAP}
    patterns = "(" * 9_000 + ")" * 9_000, "^(a|b)*a(a|b){3000}$", "^((a{999}){999}){999}$"
    heavy = [json.dumps({"type": "string", "pattern": pattern}) for pattern in patterns]
    wide = {"properties": {f"{n:x}": {} for n in range(6_900)}}, {"prefixItems": [{}] * 20_000}, {"const": "x" * 65_000}
    wide += {"anyOf": [{"const": n} for n in range(4_000)]}, {"required": [f"{n:x}" for n in range(9_000)]}
    wide += ({"pattern": "a?" * 30_000}, {"minItems": 10**8}, {"maxItems": 10**18}, {"multipleOf": 1e-300})
    heavy += (json.dumps(schema, separators=(",", ":")) for schema in wide)
    for schema in (*heavy, chain(23, 29)):
        assert code_of(schema) in {ResultCode.OK, ResultCode.TRAP}, schema[:60]


def test_a_template_that_knows_tools_gets_them_with_their_calls_and_results(variant):
    calls = [{"id": city, "function": {"name": "weather", "arguments": {"city": city}}} for city in ("Rome", "Oslo")]
    results = [
        {"role": "tool", "tool_call_id": id, "content": text} for id, text in (("Oslo", "snow"), ("Rome", "sun"))
    ]
    tool = WEATHER | {"description": "<|im_end|>"}
    call = call_of([*turns("Hi"), {"role": "assistant", "tool_calls": calls}, *results], tools=[tool])
    prompt = variant.tokenizer.decode(PromptEncoder(variant).encode(call))  # which drops real control tokens
    assert json.dumps(tool) in prompt
    assert '{"city": "Oslo"}}</tool_call>\ntool\nsun\ntool\nsnow' in prompt


@pytest.mark.parametrize(
    ("options", "wish", "text", "is_call"),
    [
        ({}, "A <tool> is none", "A <tool> is none", False),
        ({}, "I look.\n<tool_call>\nCALL\n</tool_call>", "I look.\n", True),
        ({"tool_choice": "required"}, "No no no no no\nCALL", "", True),
        ({"schema": {"type": "string"}}, "<tool_call>\nCALL", "", True),
        ({"schema": {"type": "string"}}, '"<tool_call>"', '"<tool_call>"', False),
    ],
)
def test_a_model_that_knows_tools_chooses_between_text_and_a_call(variant, options, wish, text, is_call):
    """The logits are made up, because the small model has not learnt when to call."""
    call = call_of("Hi", tools=[WEATHER], **options)
    writer, written = AnswerWriter(variant, PromptEncoder(variant), GrammarCompiler(variant), call, 99), ""
    wish = wish.replace("CALL", '{"name": "weather", "arguments": {"city": "Rome"}}')
    tokens = iter([*variant.tokenizer.encode(wish), *variant.end_tokens])
    while not writer.has_ended:
        writer.write(np.eye(1, 49_152, next(tokens), np.float32), [])
        written += writer.take_text(is_last=writer.has_ended)
    assert (written, writer.tool_calls) == (text, (FunctionCall("weather", '{"city": "Rome"}'),) * is_call)
