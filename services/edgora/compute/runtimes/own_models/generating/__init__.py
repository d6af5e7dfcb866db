"""Own models that generate text, in onnxruntime-genai (generation.md). Workers and their confinement are the usual.

installer      copies what the library's builder has made, and reads its tariff from its graphs
library        onnxruntime-genai with fixed options
sampling       chooses a token from logits
prompts        turns a conversation into tokens
grammars       holds an answer to a JSON schema
conversations  keeps what was read of earlier turns
answers        writes text, JSON or a call of a tool
chat           the steps of an answer
speech         the steps of a window of audio
serving        a worker's part: its self-test, and each call step by step
runtime        the node's part: one call in a class
"""
