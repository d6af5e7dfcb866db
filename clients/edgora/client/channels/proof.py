"""The proof of a channel, in the form of a map's. It grows in a temporary file, by 55 bytes for each answer."""

import os
import shutil
import tempfile
import weakref
import zlib
from pathlib import Path

import msgspec

from edgora.client.channels.audits import Filed
from edgora.client.keys.trust import Trust, hex0x
from edgora.client.maps.proof import Footer, Header, Part
from edgora.client.proofs import document_of
from edgora.client.tasks.stored.database import writing
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused


class ChannelProof:
    def __init__(self, name: str) -> None:
        self._name, self._total = name, 0
        self._parts = tempfile.SpooledTemporaryFile(2**20)  # noqa: SIM115 - it is read after the channel's close
        weakref.finalize(self, self._parts.close)

    def add(self, trust: Trust, filed: Filed) -> None:
        pack, delivery, output = filed
        if not (answers := pack.transcript.answers):
            return
        document = document_of(trust, pack.ticket, delivery, with_salt=False)
        part = Part(
            first=self._total,
            count=len(answers),
            document=msgspec.structs.replace(document, genesis="", salt=hex0x(pack.ticket.salt)),
            output=zlib.compress(delivery.output, 1),
            answers=b"".join((pack.transcript.answer_digests[0], *(one.summary for one in answers[: output.received]))),
        )
        with writing("the channel's proof cannot be kept", "proof"):
            self._parts.write(msgspec.json.encode(part) + b"\n")
        self._trust, self._total = trust, self._total + part.count

    def save(self, path: Path) -> Path:
        """Raises Refused."""
        if not self._total:
            raise Refused("the channel has no certified answer", field="proof", fix="call it first")
        header = Header(form="channel", name=self._name, genesis=hex0x(encode(self._trust.genesis)))
        try:
            with writing(path, "proof"), path.open("wb") as file:
                file.write(msgspec.json.encode(header) + b"\n")
                self._parts.seek(0)
                shutil.copyfileobj(self._parts, file)
                file.write(msgspec.json.encode(Footer(total=self._total, failed=[])) + b"\n")
        finally:
            self._parts.seek(0, os.SEEK_END)
        return path
