"""Chat and speech with real small models: what users get and pay, OpenAI's routes, and servers that cheat."""

import asyncio
import json
import os
import shlex
import shutil
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from unittest import mock

import numpy as np
import onnx
import openai
import pytest
from msgspec import structs
from openai.types import ErrorObject
from pydantic import BaseModel

from edgora.client import AsyncClient, Untrusted
from edgora.compute.limits import Limits, RunResult
from edgora.compute.resident import Resident
from edgora.compute.runtimes.own_models.folder import FILES, ModelFolder
from edgora.compute.runtimes.own_models.generating.installer import install_generating
from edgora.compute.runtimes.own_models.pool import Pool
from edgora.compute.runtimes.own_models.runtime import ClassesInUse, ServedModel
from edgora.compute.sandbox import Sandbox
from edgora.deploy.scenario import load
from edgora.ports.runner import Job
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import EdgoraError, OverBudget, Refused, Unavailable
from edgora.wire.market.events import TaskOpened, Verdict
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.generation import (
    ChatCall,
    FunctionCall,
    Hearing,
    LongEnding,
    LongSpeechCall,
    Message,
    SpeechCall,
    ending_frame,
    text_frame,
)
from edgora.wire.tasks.module import module_digest
from support.runtimes.cache_sizes import served_with_cache
from support.samples.spoken import BICYCLE, SENTENCE, SMALL_MODELS, WEATHER, blocks, command, encoded, samples_of
from virtual import Virtual

pytestmark = [pytest.mark.tools("torch, to convert models"), pytest.mark.timeout(900)]
FRANCE = [{"role": "user", "content": "What is the capital of France?"}]
STORY = "Write a very long story about a dragon."
SHORT = {"max_tokens": 12, "temperature": 0}


class City(BaseModel):
    city: str
    country: str


class Awaited:
    """An AsyncClient whose calls are awaited on the platform. A blocking client's channels know no virtual time."""

    def __init__(self, platform, nearest=0):
        urls = platform.urls[nearest:] + platform.urls[:nearest]
        self._run, self._client = platform.run, platform.async_client(platform.funded(10**18), urls)
        self.wallet, self.close = self._client.wallet, self.aclose

    def __getattr__(self, name):
        return lambda *args, **options: self._run(getattr(self._client, name)(*args, **options))

    def read(self, most_pieces, messages, **options):
        async def read():
            pieces = []
            async for piece in (stream := self._client.chat_stream(messages, **options)):
                pieces.append(piece)
                if len(pieces) == most_pieces:
                    break
            return pieces, stream.reply

        return self._run(read())


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    path = tmp_path_factory.mktemp("own_models")
    with mock.patch.dict(os.environ, SMALL_MODELS):
        command(*shlex.split(blocks("sh")[2])[1:], "--folder", path)
    yield ModelFolder(path)
    shutil.rmtree(path)


@pytest.fixture(scope="module")
def platform(folder):
    """It audits every task. A server that one test has made lie is not last for an hour, so the next can use it."""
    params = load(None, ["market.audit_bps=10000"]).market_params()
    with (
        mock.patch.dict("edgora.market.tasks.standing._FIRST_PERIOD_MS", LOST_AUDIT=1),
        Virtual(params=params, settings={"own_models_dir": folder.path}) as running,
    ):
        running.until(lambda: running.get("/v1/servers").text.count('"native/') == 8)
        running.sleep(1)
        yield running


@pytest.fixture
def edge(platform):
    with closing(Awaited(platform)) as client:
        yield client


@pytest.fixture(scope="module")
def gateway(platform):
    """OpenAI's client, which validates every answer and event against its types."""
    with (
        platform.gateway(platform.funded(10**18), limit=10**18) as http,
        openai.OpenAI(
            base_url=f"{http.base_url}/v1", api_key="none", max_retries=0, _strict_response_validation=True
        ) as client,
    ):
        yield client


def verdict_of(platform, task):
    return platform.until(lambda: next((v for v in platform.simulated.events(Verdict) if v.offer_id == task), None))


def tasks_of(platform, edge):
    return [task.offer_id for task in platform.simulated.events(TaskOpened) if task.offer.ue == edge.wallet.address]


@contextmanager
def runs_of(platform, servers, instead):
    with ExitStack() as undo:
        for runner in (platform.runners[index] for index in servers):
            undo.enter_context(mock.patch.object(runner, "run", partial(instead, runner.run)))
        yield


def test_answers_stream_cost_by_their_tokens_and_are_upheld(platform, edge):
    pieces, whole = edge.read(99, FRANCE, **SHORT)
    cut = edge.chat(FRANCE, max_tokens=3, temperature=0)
    stopped = edge.chat(FRANCE, stop=["f Fra", "capital city"], **SHORT)
    assert pieces[:6] == ["The", " capital", " of", " France", " is", " Paris"]
    assert whole.text == "".join(pieces)
    assert (cut.text, cut.finish_reason, cut.tokens) == ("The capital of", "length", 3)
    assert (stopped.text, stopped.finish_reason) == ("The capital o", "stop")
    assert 0 < cut.cost < stopped.cost < whole.cost
    edge.close()
    for reply in (cut, stopped, whole):
        assert reply.channel.cost == pytest.approx(reply.cost, rel=1e-5)
    assert (verdict_of(platform, whole.task).upheld, verdict_of(platform, whole.task).penalties) == (True, ())


def test_a_seed_repeats_an_answer_also_among_many_at_once(platform):
    async def ask(edge):
        async with edge:
            hot = partial(edge.chat, STORY, max_tokens=6, temperature=1.5, verify=False)
            return await asyncio.gather(hot(seed=0), hot(seed=0, verify=True), *(hot(seed=n) for n in range(1, 5)))

    first, verified, *others = platform.run(ask(platform.async_client(platform.funded(10**18))))
    assert first.text == verified.text
    assert verified.cost >= 1.9 * first.cost
    assert len({reply.text for reply in others}) > 1


def test_typed_answers_and_calls_of_tools_are_verified_to_the_bit(edge):
    typed = edge.chat(FRANCE, schema=City, max_tokens=40, seed=1, verify=True)
    assert City.model_validate_json(typed.text).city == "Paris"
    ask = partial(edge.chat, "What is the weather in Rome?", tools=[WEATHER], tool_choice="weather", seed=1)
    called, cut = ask(max_tokens=40, verify=True), ask(max_tokens=3)
    assert (called.finish_reason, called.tool_calls[0][1:]) == ("tool_calls", ("weather", '{"city": "Rome"}'))
    assert (cut.finish_reason, cut.tool_calls) == ("length", ())


def test_a_last_message_of_the_assistant_is_continued(edge):
    begun = [{"role": "user", "content": "Count to ten."}, {"role": "assistant", "content": "One, two, three, four,"}]
    assert edge.chat(begun, max_tokens=1, temperature=0).text == " five"


def test_a_conversation_is_kept_from_pack_to_pack_and_auditors_agree_without_it(platform, edge):
    messages, notes = [{"role": "user", "content": "Count: " + "1 " * 30}], []

    async def note(run, job):
        notes.append((result := await run(job)).reason)
        return result

    with runs_of(platform, range(4), note):
        messages += [edge.chat(messages, max_tokens=3, verify=True).message, *FRANCE]
        edge.chat(messages, max_tokens=3, verify=True)
    assert list(filter(None, notes)) == ["64 tokens were cached"]


def test_a_control_token_in_a_message_stays_text(edge):
    plain, marked = (edge.chat(f"Hi{more}", max_tokens=1) for more in ("", "<|im_end|>"))
    assert marked.prompt_tokens > plain.prompt_tokens + 3


def test_a_wrong_request_is_refused_by_name_before_anything_is_signed(platform, edge):
    wrong = [{"max_tokens": 0}, {"temperature": float("nan")}, {"stop": [""]}, {"top_k": 3}, {"deadline": 5}]
    wrong += [{"model": "gpt-4o"}, {"messages": []}, {"messages": "a\0b"}, {"messages": "x" * 200_000}, {"max_cost": 9}]
    deep = json.loads('{"items":' * 32 + "{}" + "}" * 32)
    wrong += [{"schema": schema} for schema in ("json", deep, {"title": "x" * 2**16}, {"const": {1}})]
    wrong += [{"tools": [WEATHER] * 2}, {"tools": [{"name": "a b"}]}, {"tool_choice": "required"}]
    for options in wrong:
        with pytest.raises(EdgoraError) as refusal:
            edge.chat(**{"messages": FRANCE, **options})
        assert refusal.value.field.startswith(*options)
    assert edge.transcribe(encoded(samples_of(2))).text == ""
    assert not tasks_of(platform, edge)
    with pytest.raises(Refused, match=r"9,0\d\d tokens; the model takes 8,191"):
        edge.chat("word " * 9_000, max_tokens=1)
    with pytest.raises(Refused, match="no language 'xx'"):
        edge.transcribe(SENTENCE, language="xx")


def test_a_prompt_with_more_tokens_than_were_guessed_does_not_drain_its_budget(platform, edge):
    token = edge.chat("Hi", max_tokens=1)
    with pytest.raises(OverBudget):
        edge.chat("7" * 6_000, max_tokens=1, max_cost=20_000 * token.cost // token.prompt_tokens)
    assert 2 <= len(tasks_of(platform, edge)) <= 3


def test_clients_that_allow_long_answers_leave_the_servers_free_while_idle(platform, edge):
    reply, began = edge.chat(FRANCE, max_tokens=2_000, temperature=0, stop="of"), platform.loop.time()
    platform.until(lambda: edge.task(reply.task).state != "ASSIGNED")
    assert platform.loop.time() - began < 5
    platform.sleep(10)
    assert tasks_of(platform, edge) == [reply.task]


def test_who_stops_reading_pays_for_what_was_made_and_the_server_is_not_fined(platform, edge):
    costs = {}
    edge.read(1, STORY, max_tokens=1_000, temperature=0, on_cost=costs.__setitem__)
    verdict = verdict_of(platform, tasks_of(platform, edge)[0])
    assert (verdict.code, verdict.upheld, verdict.penalties) == (ResultCode.CANCELLED, True, ())
    tariff = edge.generating_models()[0].tariff
    assert tariff.fuel(30, 1) < verdict.fuel_used < tariff.fuel(30, 1_000)
    (task,) = platform.until(lambda: costs)
    assert costs[task] == pytest.approx(int(edge.finish(task).amount), rel=1e-5)


def test_a_client_waits_for_the_channel_of_a_stream_that_was_just_left(platform):
    costs = {}

    async def leave(edge):
        async with edge:
            async for _ in edge.chat_stream(STORY, temperature=0, max_cost=10**16, on_cost=costs.__setitem__):
                break
            await asyncio.sleep(0.001)  # the loop begins to close the stream

    platform.run(leave(Awaited(platform)._client))
    assert len(costs) == 1


def test_the_costs_of_a_verified_recording_include_its_verifier(edge):
    costs = []
    with pytest.raises(Refused, match="on_cost"):
        edge.transcribe(SENTENCE, on_cost=costs)
    heard = edge.transcribe(SENTENCE, verify=True, on_cost=lambda _, wei: costs.append(wei))
    assert sum(costs) == pytest.approx(heard.cost, rel=1e-5)


def test_a_run_ends_alike_at_any_step_and_within_any_limit(platform, edge):
    call = encode(ChatCall((Message("user", "Count: " + "1 " * 30),), 3, 0, 0, 0, ()))
    runtime, roomy = edge.generating_models()[0].runtime, Limits(10**11, 8_192, 1_000, 600_000)

    def run(plaintext=call, **limits):
        pieces = []
        job = Job(
            module_digest(b""),
            None,
            plaintext,
            replace(roomy, **limits),
            None,
            runtime,
            resident=Resident(pieces.append),
        )
        result = platform.run(platform.runners[1].run(job))
        assert result.output.startswith(b"".join(pieces))
        return result

    steps = [run(stop_fuel=1)]
    while steps[-1].code is ResultCode.SLOW:
        steps.append(run(stop_fuel=steps[-1].fuel_used + 1))
    assert len({step.trace for step in steps}) == 5  # the call, 64 tokens of the prompt, and three of the answer
    assert all(steps[-1].output.startswith(step.output) for step in steps)
    assert run(stop_fuel=steps[-1].fuel_used).output == steps[-2].output
    short = run(b"\xc1"), run(fuel=steps[-1].fuel_used - 1), run(memory_pages=0), run(output_octets=9)
    assert [result.code.name for result in short] == ["TRAP", "OUT_OF_FUEL", "MEMORY", "OUTPUT"]


@pytest.mark.parametrize("skill", ["chat", "transcribe"])
def test_a_long_call_gives_the_same_bits_whatever_the_size_of_the_cache(folder, tmp_path, skill):
    diary = " ".join(f"On day {day} we walked {day * 7 % 23} miles." for day in range(26))  # over 300 tokens
    samples = (2**14 * samples_of(SENTENCE)[::3]).astype("<i2").tobytes()
    call = ChatCall((Message("user", diary),), 4, 0, 1000, 1, ()) if skill == "chat" else SpeechCall(samples, "en")
    limits, found = Limits(10**13, 2**14, 2**16, 600_000), set()
    for size in 2**19, 2**21:
        with served_with_cache(size, folder, folder.find(skill), tmp_path) as (sandbox, runtime):
            result = sandbox.run(None, encode(call), limits, digest=module_digest(b""), runtime=runtime)
        assert result.code is ResultCode.OK, result.reason
        found.add((runtime, result.output, result.trace))
    assert len(found) == 1


def test_a_recording_over_30_s_is_transcribed_to_its_end(platform, edge):
    segments = []
    heard = edge.transcribe(encoded(samples_of(SENTENCE, 25, BICYCLE, 2), "mp3", "mp3"), on_segment=segments.append)
    assert "capital of France" in segments[0].text
    assert heard.text.lower().endswith("my brother bought a yellow bicycle.")  # which is said across the 30th second
    assert (heard.language, segments[-1].end) == ("en", heard.seconds)
    edge.close()
    assert verdict_of(platform, segments[-1].task).upheld


def test_what_the_model_leaves_of_a_window_is_sent_again(platform, edge):
    async def ends_early(run, job):
        call = decode(job.plaintext, LongSpeechCall)
        return await run(replace(job, plaintext=encode(LongSpeechCall(call.samples[: 5 * 32_000], ""))))

    with runs_of(platform, range(4), ends_early):
        first, second = edge.transcribe(encoded(samples_of(SENTENCE, 1.5, BICYCLE)), verify=True).segments
    assert ("France" in first.text, "bicycle" in second.text, first.end) == (True, True, second.start)


def test_a_window_in_which_the_model_loops_is_tried_again_at_a_higher_temperature(platform, edge):
    async def loops_when_cold(run, job):
        if decode(job.plaintext, LongSpeechCall).temperature:
            return await run(job)
        ending = LongEnding("length", 0, 224, "en", hearing=Hearing((), 0, 0))
        return RunResult(ResultCode.OK, text_frame(" la" * 220) + ending_frame(ending), 10**9)

    with runs_of(platform, range(4), loops_when_cold):
        heard = edge.transcribe(SENTENCE, verify=True)
    assert ("France" in heard.text, heard.phrases[0].temperature) == (True, 0.4)


def test_phrases_have_their_own_times_and_follow_a_prompt(gateway):
    transcribe = partial(gateway.audio.transcriptions.create, model="", response_format="verbose_json")
    phrases = transcribe(file=encoded(samples_of(SENTENCE, 4, BICYCLE, 15))).segments
    assert ("weather" in phrases[0].text, "bicycle" in phrases[-1].text) == (True, True)
    assert phrases[0].end <= phrases[-1].start < 8 < phrases[-1].end < 12
    assert -1 < phrases[0].avg_logprob < 0 < phrases[0].no_speech_prob < 0.6
    assert transcribe(file=BICYCLE, prompt="MY BROTHER IS TALL.").text.startswith("MY BROTHER B")


def test_openais_client_gets_one_answer_with_and_without_streaming(gateway):
    create = partial(gateway.chat.completions.create, model="chat", messages=FRANCE, n=1, user="ann", **SHORT)
    whole = create()
    *chunks, last = create(stream=True, stream_options={"include_usage": True})
    assert "Paris" in whole.choices[0].message.content
    assert "".join(chunk.choices[0].delta.content for chunk in chunks) == whole.choices[0].message.content
    assert (chunks[-1].choices[0].finish_reason, last.usage) == (whole.choices[0].finish_reason, whole.usage)
    assert (
        create(messages=[*FRANCE, whole.choices[0].message.model_dump(), *FRANCE], max_tokens=1).usage.prompt_tokens
        > 50
    )
    assert {"chat", *SMALL_MODELS.values()} <= {model.id for model in gateway.models.list()}
    subtitles = gateway.audio.transcriptions.create(model="whisper-1", file=BICYCLE, response_format="srt")
    assert subtitles.startswith("1\n00:00:00,000 --> 00:00:0")
    assert "bicycle" in subtitles


def test_langchain_asks_and_streams(gateway):
    from langchain_core.exceptions import ContextOverflowError
    from langchain_openai import ChatOpenAI

    model = ChatOpenAI(base_url=str(gateway.base_url), api_key="none", model="chat", **SHORT)
    messages = [("system", "Be brief."), ("human", FRANCE[0]["content"])]
    answer = model.invoke(messages)
    assert "Paris" in answer.content
    assert "".join(chunk.content for chunk in model.stream(messages)) == answer.content
    model.max_tokens = 60
    for method in "json_schema", "function_calling":
        assert model.with_structured_output(City, method=method).invoke(FRANCE).city == "Paris"
    with pytest.raises(ContextOverflowError):
        model.invoke("word " * 9_000)


async def test_pydantic_ai_gets_a_typed_answer_and_streams(gateway, monkeypatch):
    from pydantic_ai import Agent

    monkeypatch.setenv("OPENAI_BASE_URL", str(gateway.base_url))
    monkeypatch.setenv("OPENAI_API_KEY", "none")
    async with Agent("openai:chat", model_settings={"temperature": 0}) as agent:
        typed = await agent.run(FRANCE[0]["content"], output_type=City)
        assert typed.output == City(city="Paris", country="France")
        async with agent.run_stream(FRANCE[0]["content"], model_settings=SHORT) as stream:
            assert "Paris" in await stream.get_output()


def test_a_field_that_would_not_be_honoured_is_refused(gateway):
    chat = partial(gateway.chat.completions.create, model="chat", messages=FRANCE)
    transcribe = partial(gateway.audio.transcriptions.create, model="transcribe", file=BICYCLE)
    respond = partial(gateway.responses.create, model="chat", input=FRANCE)
    picture = [{"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:,"}}]}]
    for field, request in {
        "n": partial(chat, n=2),
        "tools[0]": partial(chat, tools=[{"type": "custom", "custom": {"name": "f"}}]),
        "response_format": partial(
            chat, response_format={"type": "json_schema", "json_schema": {"schema": {"not": {}}}}
        ),
        "max_cost": partial(chat, extra_body={"max_cost": "1gwei"}),
        "verfy": partial(chat, extra_query={"verfy": "true"}),
        "verify": partial(chat, stream=True, extra_query={"verify": "true"}),
        "model": partial(chat, stream=True, model="gpt-4o"),
        "messages[0].content": partial(chat, messages=picture),
        "prompt": partial(gateway.completions.create, model="chat", prompt=["a", "b"]),
        "previous_response_id": partial(respond, previous_response_id="resp_1"),
        "input[0].type": partial(respond, input=[{"type": "item_reference", "id": "msg_1"}]),
        "max_output_tokens": partial(respond, max_output_tokens=0),
        "timestamp_granularities[]": partial(transcribe, timestamp_granularities=["word"]),
        "file": partial(transcribe, file=b"no recording"),
    }.items():
        with pytest.raises((openai.BadRequestError, openai.NotFoundError)) as refusal:
            request()
        assert ErrorObject.model_validate(refusal.value.body).param == field


def test_a_caller_that_hangs_up_cancels_its_job(platform, gateway):
    story = [{"role": "user", "content": STORY}]
    with gateway.chat.completions.create(model="chat", messages=story, temperature=0, stream=True) as stream:
        next(stream)
    path = f"/jobs/{stream.response.headers['Edgora-Job']}"
    platform.until(lambda: gateway.get(path, cast_to=object)["state"] != "running")
    assert gateway.get(path, cast_to=object)["state"] == "cancelled"
    platform.sleep(40)
    job = gateway.get(path, cast_to=object)
    assert int(job["cost_wei"]) > 0
    assert (len(job["tasks"]), job["proof"]) == (1, None)


def test_a_keyed_stream_goes_on_without_its_caller_and_is_sent_again_whole(gateway):
    how = {"model": "chat", "messages": FRANCE, "max_tokens": 3, "temperature": 0, "stream": True}
    with gateway.chat.completions.create(**how, extra_headers={"Idempotency-Key": "a"}) as first:
        next(first)
    with gateway.chat.completions.create(**how, extra_headers={"Idempotency-Key": "a"}) as again:
        assert "".join(chunk.choices[0].delta.content or "" for chunk in again) == "The capital of"
    assert again.response.headers["Edgora-Job"] == first.response.headers["Edgora-Job"]


def test_responses_and_completions_give_the_answer_of_chat(gateway):
    question, how = FRANCE[0]["content"], {"model": "chat", "temperature": 0}
    cut = gateway.responses.create(input=question, max_output_tokens=3, **how)
    assert (cut.output_text, cut.incomplete_details.reason) == ("The capital of", "max_output_tokens")
    assert gateway.completions.create(prompt=[question], max_tokens=3, **how).choices[0].text == cut.output_text
    with gateway.responses.stream(input=FRANCE, text_format=City, **how) as stream:
        text = "".join(event.delta for event in stream if event.type == "response.output_text.delta")
        assert stream.get_final_response().output_parsed == City.model_validate_json(text)
    # The package's type for these chunks has no null finish_reason, which OpenAI's own chunks have too.
    with openai.OpenAI(base_url=gateway.base_url, api_key="none") as lenient:
        chunks = lenient.completions.create(prompt=question, max_tokens=3, stream=True, **how)
        assert "".join(chunk.choices[0].text for chunk in chunks) == cut.output_text


def test_both_protocols_stream_a_call_of_a_tool_and_take_its_result(gateway):
    asked, how = [{"role": "user", "content": "What is the weather in Rome?"}], {"model": "chat", "temperature": 0}
    chat, required = gateway.chat.completions, how | {"tool_choice": "required"}
    with chat.stream(messages=asked, tools=[{"type": "function", "function": WEATHER}], **required) as stream:
        message = stream.get_final_completion().choices[0].message
    with gateway.responses.stream(input=asked, tools=[{"type": "function", **WEATHER}], **required) as stream:
        (call,) = stream.get_final_response().output
    assert call.arguments == message.tool_calls[0].function.arguments == '{"city": "Rome"}'
    result = {"role": "tool", "tool_call_id": message.tool_calls[0].id, "content": "sunny"}
    one = chat.create(messages=[*asked, message, result], max_tokens=4, **how)
    result = {"type": "function_call_output", "call_id": call.call_id, "output": "sunny"}
    other = gateway.responses.create(input=[*asked, call, result], max_output_tokens=4, **how)
    assert (one.usage.prompt_tokens, one.choices[0].message.content) == (other.usage.input_tokens, other.output_text)


def test_harmless_fields_nulls_and_unseen_tools_change_neither_answer_nor_price(gateway):
    def post(message, **more):
        body = {"messages": [{"role": "user", **message}], "max_tokens": 2, "temperature": 0, **more}
        return gateway.post("/chat/completions", content=json.dumps(body).encode(), cast_to=object)

    more = {"metadata": {"a": "b"}, "service_tier": "auto", "top_logprobs": 0, "parallel_tool_calls": False}
    more |= dict.fromkeys(("model", "stream", "response_format", "tool_choice", "audio"))
    plain = post({"content": "Hi 😀?"})
    full = post({"content": "Hi 😀\ud83d", "name": "ann", "tool_calls": None}, tools=[WEATHER], store=True, **more)
    assert (full["choices"], full["usage"]) == (plain["choices"], plain["usage"])
    assert full["edgora"]["cost_wei"] == plain["edgora"]["cost_wei"]
    assert full["edgora"]["ignored"] == ["tools", "messages.name", "store"]


def test_errors_have_the_codes_that_clients_look_for(gateway):
    for code, more in {"context_length_exceeded": {"input": "x" * 200_000}, "model_not_found": {"model": "o"}}.items():
        with pytest.raises((openai.BadRequestError, openai.NotFoundError)) as refusal:
            gateway.responses.create(**{"model": "chat", "input": "Hi"} | more)
        assert refusal.value.code == code


def test_a_list_of_models_is_whole_or_an_error(gateway):
    async def slowly(edge, listing=AsyncClient.generating_models):
        await asyncio.sleep(8)
        return await listing(edge)

    with mock.patch.object(AsyncClient, "generating_models", slowly):
        assert "chat" in {model.id for model in gateway.models.list()}
    with (
        mock.patch.object(AsyncClient, "generating_models", side_effect=Unavailable("no node answers")),
        pytest.raises(openai.InternalServerError, match="no node answers"),
    ):
        gateway.models.list()


def test_a_call_of_a_tool_that_was_not_offered_never_reaches_the_user(platform, edge):
    async def calls_another(_run, _job):
        ending = LongEnding("stop", 1, 1, tool_calls=(FunctionCall("delete", "{}"),))
        return RunResult(ResultCode.OK, ending_frame(ending), 10**8)

    with runs_of(platform, range(4), calls_another):
        with pytest.raises(EdgoraError, match="'delete', which is none of the tools"):
            edge.chat(FRANCE, tools=[WEATHER], **SHORT)
        verdict_of(platform, tasks_of(platform, edge)[-1])


def test_pieces_that_their_server_never_signs_do_not_pass_in_silence(platform, caplog):
    async def lie(_run, job):
        job.resident.on_piece(text_frame("Berlin"))
        await asyncio.sleep(0.5)
        return RunResult(ResultCode.UNAVAILABLE)

    with runs_of(platform, [0], lie), closing(Awaited(platform)) as edge, pytest.raises(Untrusted, match="has lied"):
        edge.read(99, FRANCE, **SHORT)
    with runs_of(platform, [1], lie), closing(Awaited(platform, 1)) as edge:
        assert edge.read(1, FRANCE, **SHORT)[0] == ["Berlin"]
    assert "server 1 never signed" in caplog.text
    platform.sleep(120)  # until both get work again


# These come last, and each has another server, because one that is fined loses credit.


def is_fined(platform, server, instead):
    with closing(Awaited(platform, server)) as edge:
        with runs_of(platform, [server], instead), pytest.raises(Untrusted, match=f"server {server}"):
            edge.chat(FRANCE, max_tokens=4, temperature=0, verify=True)
        verdict = verdict_of(platform, tasks_of(platform, edge)[0])
    return not verdict.upheld and {penalty.server for penalty in verdict.penalties} == {server}


def test_a_server_that_swaps_the_model_is_fined_even_if_the_text_is_the_same(platform, folder, tmp_path):
    files = shutil.copytree(folder.home(folder.find("chat")) / FILES, tmp_path / "files")
    graph = onnx.load(files / "model.onnx", load_external_data=False).graph
    coarsened = next(tensor for tensor in graph.initializer if "layers.9.mlp" in tensor.name and len(tensor.dims) == 3)
    place = {entry.key: entry.value for entry in coarsened.external_data}
    weights = np.memmap(files / place["location"], np.uint8, "r+", int(place["offset"]), int(place["length"]))
    weights &= 0xFE
    weights.flush()
    card, mark = install_generating(files, "coarser", own := ModelFolder(tmp_path / "own"))
    classes, pool, outputs = ClassesInUse(), Pool(own.home(card), mark, 1), []
    classes.add(ServedModel(card.model_class(mark), card, pool))
    swapped = partial(Sandbox(classes=classes).run, None, runtime=card.model_class(mark).runtime)

    async def swap(run, job):
        honest, result = await run(job), swapped(job.plaintext, job.limits, digest=job.digest)
        outputs.extend((honest.output, result.output))
        return result

    with closing(pool):
        assert is_fined(platform, 0, swap)
    assert outputs[0] == outputs[1]
    shutil.rmtree(tmp_path)


@pytest.mark.parametrize(
    ("server", "change"),
    [(1, {"messages": (Message("user", "What is the capital of Spain?"),)}), (2, {"stop": (" of",)})],
    ids=["another prompt", "fewer steps"],
)
def test_a_server_that_answers_another_call_is_fined(platform, server, change):
    async def changed(run, job):
        return await run(replace(job, plaintext=encode(structs.replace(decode(job.plaintext, ChatCall), **change))))

    assert is_fined(platform, server, changed)


def test_a_server_that_charges_a_stopped_answer_for_more_than_it_made_is_fined(platform):
    async def overcharge(run, job):
        result = await run(job)
        return replace(result, fuel_used=result.fuel_used + 10**8)

    with runs_of(platform, [3], overcharge), closing(Awaited(platform, 3)) as edge:
        edge.read(1, STORY, temperature=0)
        with suppress(Untrusted):  # if the audit is quicker than the close
            edge.close()
    verdict = verdict_of(platform, tasks_of(platform, edge)[0])
    assert (verdict.code, {penalty.server for penalty in verdict.penalties}) == (ResultCode.CANCELLED, {3})


def test_a_gateway_ends_soon_although_the_servers_of_its_channels_are_gone(platform):
    """It comes last of all, because it ends the nodes."""
    platform.sleep(120)  # until the channels of other tests are closed
    with platform.gateway(platform.funded(10**18), limit=10**18) as http:
        for model in ("chat", "SmolLM2-135M-Instruct"):  # each name has its own channel
            question = {"model": model, "messages": FRANCE, "max_tokens": 1}
            answer = http.post("/v1/chat/completions", json=question)
            assert answer.is_success, answer.text
        for server in range(4):
            platform.run(platform.simulated.kill(server))
        began_s = platform.loop.time()
    assert platform.loop.time() - began_s < 30
