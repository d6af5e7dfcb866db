"""Print the text that is nearest in meaning to a question. OpenAI's client gets the vectors from the gateway."""

import os
import sys

import numpy as np
from openai import OpenAI

gateway = os.environ.get("GATEWAY", "http://127.0.0.1:8070")
client = OpenAI(base_url=f"{gateway}/v1", api_key=os.environ.get("EDGORA_GATEWAY_TOKEN", "none"))

question, *texts = sys.argv[1:]
answer = client.embeddings.create(model="embed", input=[question, *texts])
vectors = np.array([item.embedding for item in answer.data])
print(texts[np.argmax(vectors[1:] @ vectors[0])])
