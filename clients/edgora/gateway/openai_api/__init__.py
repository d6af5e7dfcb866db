"""Translates OpenAI's protocols to and from the SDK's `chat` and `transcribe`. `gateway.generation` has their routes.

requests        what all protocols share: the fields that are taken, and those that are refused
completions     /v1/chat/completions and /v1/completions
responses       /v1/responses
transcriptions  /v1/audio/transcriptions
"""
