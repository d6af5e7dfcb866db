"""Compose with deploy/chat.env and smaller models."""

from contextlib import suppress

import pytest
from openai import APIConnectionError, OpenAI

from e2e.stack import CONTAINER_TIMEOUT, Stack
from support.platforms.waiting import eventually
from support.samples.spoken import SENTENCE, SMALL_MODELS

pytestmark = [pytest.mark.docker, pytest.mark.asyncio, CONTAINER_TIMEOUT]


@pytest.fixture
def chat_stack(engine):
    stack = Stack(env_files=["chat.env"], profiles=[])
    stack.env |= SMALL_MODELS
    try:
        stack.build(["genesis", "chain", "chat-models"])
        # The allocator, the board and the fleet are as in the other stack.
        stack.compose("up", "--detach", "gateway", "node0", "node1", "node2", "node3")
        yield stack
    finally:
        print(f"logs of the stack: {stack.save_logs()}")
        stack.down()


@pytest.mark.needs("minutes for a second stack")
async def test_a_spoken_question_is_answered_in_pieces(chat_stack):
    client = OpenAI(base_url=f"http://127.0.0.1:{chat_stack.gateway_port}/v1", api_key="none", max_retries=0)

    async def has_both():
        with suppress(APIConnectionError):
            return {"chat", "transcribe"} <= {model.id for model in client.models.list()}

    with client, SENTENCE.open("rb") as file:
        await eventually(has_both, 1)
        heard = client.audio.transcriptions.create(model="transcribe", file=file).text
        question = [{"role": "user", "content": heard.rpartition(". ")[2]}]
        stream = client.chat.completions.create(
            model="chat", messages=question, temperature=0, max_tokens=20, stream=True
        )
        pieces = [piece.choices[0].delta.content for piece in stream]
    assert "capital of France" in heard
    assert " Paris" in pieces
