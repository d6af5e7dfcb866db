"""OpenAI's transcriptions: the fields of the form, and the five formats of the answer."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from pydantic import BaseModel

from edgora.client import Transcription
from edgora.gateway.jobs import Output
from edgora.gateway.models import keep_json
from edgora.gateway.openai_api.requests import cost_fields, honoured
from edgora.wire.errors import Refused

_AS_IT_IS: Mapping[str, tuple[object, ...]] = {
    "stream": ("false", "False"),
    "chunking_strategy": ("auto",),
    "timestamp_granularities": ("segment",),
    "timestamp_granularities[]": ("segment",),
}


class SpeechRequest(BaseModel):
    model: str = "transcribe"
    language: str | None = None
    prompt: str = ""
    temperature: float = 0
    response_format: Literal["json", "text", "verbose_json", "srt", "vtt"] = "json"

    def keywords(self) -> dict[str, Any]:
        """Return the arguments of the SDK's `transcribe`."""
        model = "transcribe" if self.model == "whisper-1" else self.model  # many clients can name no other
        return self.model_dump(exclude={"response_format"}) | {"model": model}


def read_form(fields: Sequence[tuple[str, str]]) -> SpeechRequest:
    """A form has no null, so a field that is empty or spells it counts as absent. Raises Refused or ValidationError."""
    if twice := [name for name, count in Counter(name for name, _ in fields).items() if count > 1]:
        raise Refused(f"{twice[0][:80]} is given twice", field=twice[0][:80], fix="give it once")
    given = {name: value for name, value in fields if value not in {"", "null", "None", "undefined"}}
    return honoured(SpeechRequest, given, _AS_IT_IS)


def keep_transcription(output: Output, heard: Transcription, form: str, most_gas: int) -> None:
    if cut := [f"{one.start:.0f}-{one.end:.0f}" for one in heard.segments if one.text and one.is_cut]:
        output.headers["Edgora-Cut-Seconds"] = ",".join(cut[:100])
    if form in {"json", "verbose_json"}:
        segments = [{"id": index, **phrase._asdict()} for index, phrase in enumerate(heard.phrases)]
        more = {"task": "transcribe", "language": heard.language, "duration": heard.seconds, "segments": segments}
        own = {"model": heard.model, **cost_fields(heard.cost, most_gas)}
        keep_json(output, {"text": heard.text, **(more if form == "verbose_json" else {}), "edgora": own})
        return
    point = "," if form == "srt" else "."
    cues = (
        f"{number}\n{_clock(phrase.start, point)} --> {_clock(phrase.end, point)}\n{phrase.text}\n\n"
        for number, phrase in enumerate(heard.phrases, 1)
    )
    text = f"{heard.text}\n" if form == "text" else "WEBVTT\n\n" * (form == "vtt") + "".join(cues)
    output.content, output.media_type = output.folder.write(text.encode()), "text/plain; charset=utf-8"


def _clock(seconds: float, point: str) -> str:
    whole, ms = divmod(round(1000 * seconds), 1000)
    return f"{whole // 3600:02}:{whole // 60 % 60:02}:{whole % 60:02}{point}{ms:03}"
