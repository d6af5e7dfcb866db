"""A source restores exactly the ciphertext that the client sealed, and refuses a list that does not fit it."""

import os
import random

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from edgora.client.tasks.snippets import find_snippets, register_snippet
from edgora.crypto.seal import ContentKey, Envelope
from edgora.crypto.snippets import open_snippets, seal_snippets
from edgora.node.data.snippets import SnippetCache
from edgora.wire.errors import WireError
from edgora.wire.tasks.snippets import MAX_SNIPPET_BYTES, MAX_SNIPPETS, Snippet, leave_out, put_back, snippet_id

KEY, IV, ID = ContentKey(bytes(32)), bytes(12), bytes(16)


def test_any_mix_of_new_and_known_snippets_is_restored(monkeypatch):
    monkeypatch.setattr("edgora.client.tasks.snippets._registered", {})
    rng, cache, held = random.Random(1), SnippetCache(), set()
    contents = [register_snippet(rng.randbytes(rng.randrange(20, 5_000))) for _ in range(30)]
    for _ in range(50):
        chosen, key = rng.choices(contents, k=4), ContentKey(rng.randbytes(32))
        plaintext = b"".join(rng.randbytes(rng.randrange(3)) + each for each in chosen)
        ciphertext = AESGCM(key.octets).encrypt(IV, plaintext, None)[:-16]
        snippets = open_snippets(seal_snippets(find_snippets(plaintext, held), key, IV, os.urandom), key, IV)
        short = leave_out(ciphertext, snippets)
        assert len(ciphertext) - len(short) == sum(len(each) for each in set(chosen) if snippet_id(each) in held)
        assert cache.complete(Envelope(b"", IV, short, b"", ()), key, snippets).ciphertext == ciphertext
        held.update(map(snippet_id, chosen))


@pytest.mark.parametrize("places", [[(9, 4)], [(0, 4), (3, 4)], [(6, 4), (0, 4)], [(0, 5)]])
def test_a_snippet_out_of_place_or_of_another_size_is_refused(places):
    with pytest.raises(WireError):
        put_back(bytes(8), [Snippet(*place, ID, is_left_out=True) for place in places], lambda _: b"code")


def test_a_list_is_bounded_and_opens_only_with_its_own_envelope():
    for header in (
        "é",
        "AAAA",
        seal_snippets((), ContentKey(b"x" * 32), IV, bytes),
        seal_snippets((), KEY, b"x" * 12, bytes),
        seal_snippets((Snippet(0, MAX_SNIPPET_BYTES + 1, ID),), KEY, IV, bytes),
        seal_snippets((Snippet(0, 1, ID),) * (MAX_SNIPPETS + 1), KEY, IV, bytes),
    ):
        with pytest.raises(WireError, match="not a sealed list"):
            open_snippets(header, KEY, IV)
