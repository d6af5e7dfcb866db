"""Scripts and models behind a gateway, with their real clients; its page of the manual; and `examples/`.

They share one platform, which has the runtimes `python` and `onnx`. The ready models are small ones that know colours.
"""

import io
import json
import os
import re
import runpy
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import numpy as np
import onnx
import openai
import pytest
import tritonclient.http as triton
from PIL import Image
from tritonclient.utils import InferenceServerException, np_to_triton_dtype

from edgora.client.models.cards import DEFAULTS, folder_for
from edgora.wire.tasks.missing_modules import LEFT_OUT, ONLY_NATIVE, ONLY_WINDOWS, REMOVED
from integration.test_manual import blocks
from support.checks.first_curl import URL_IN_THE_MANUAL, assert_edges, jpeg
from support.platforms.gateways import url_of
from support.runtimes.onnx_runtime import onnx_offered
from support.runtimes.python_runtime import INSTALL_S, python_offered
from support.samples import saved_models, small_models
from virtual import Virtual
from virtual.test_gateway import charged, verify
from virtual.test_gateway_jobs import address, billed, requests_held, tasks

pytestmark = pytest.mark.timeout(INSTALL_S)

ROOT = Path(__file__).parents[2]
TOKEN = "a-token-for-this-test"
COUNT = "import fileinput\nprint(sum(len(line.split()) for line in fileinput.input()), 'words')\n"


@pytest.fixture(scope="module")
def platform():
    with python_offered(), onnx_offered(), pytest.MonkeyPatch.context() as patch:
        patch.setenv("EDGORA_RUNTIMES", "python,onnx")
        with Virtual() as running:
            yield running


@pytest.fixture(scope="module")
def owned(tmp_path_factory):
    """The owner's files, and a cache in which the default models are small ones."""
    folder = tmp_path_factory.mktemp("owner")
    (folder / "helper.py").write_text("SECRET = 'of the owner'\n")
    (folder / "own.py").write_text("import helper\nprint(helper.SECRET)\n")
    small_models.save(small_models.tokens(), folder / "tokens/model.onnx", external=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("EDGORA_MODEL_CACHE", str(folder / "cache"))
        patch.setenv("HF_HUB_OFFLINE", "1")
        for task, default in DEFAULTS.items():
            small_models.ready(task, folder_for(default.name, default.revision))
        yield folder


@pytest.fixture(scope="module")
def http(platform, owned):
    offered = {"own": owned / "own.py", "tokens": owned / "tokens"}
    with platform.gateway(is_play=True, limit=10**18, offered=offered) as client:
        client.put("/v1/programs/dense.onnx", content=small_models.dense().SerializeToString()).raise_for_status()
        yield client


@pytest.fixture
def server(http):
    with triton.InferenceServerClient(url_of(http).removeprefix("http://"), network_timeout=INSTALL_S) as client:
        yield client


def picture(colour):
    file = io.BytesIO()
    Image.new("RGB", (60, 40), colour).save(file, "JPEG")
    return file.getvalue()


def spent(http):
    money = http.get("/v1/budget").json()
    return int(money["spent_wei"]) + int(money["held_wei"])


@pytest.mark.slow
def test_only_the_owners_script_takes_files_of_this_machine_along(http, owned, monkeypatch):
    assert http.post("/v1/run/own").content == b"of the owner\n"
    monkeypatch.syspath_prepend(owned)
    http.put("/v1/programs/theirs.py", content=(owned / "own.py").read_bytes()).raise_for_status()
    failed = http.post("/v1/run/theirs.py")
    assert (failed.status_code, failed.headers["edgora-cost-wei"]) == (400, "0")
    assert "imports helper" in failed.json()["detail"]
    http.put("/v1/programs/theirs.py", content=b"print()\nimport helper").raise_for_status()
    assert "No module named 'helper'" in http.post("/v1/run/theirs.py").json()["detail"]


@pytest.mark.slow
def test_a_script_takes_a_forms_fields_and_answers_as_json(http):
    script = (
        b"import json, sys, urllib.parse\ntype New = int\nprint(json.dumps(urllib.parse.parse_qs(sys.stdin.read())))"
    )
    http.put("/v1/programs/form.py", files={"file": ("any name", script)}).raise_for_status()
    fields, as_json = {"name": ["Zoë & co"], "tag": ["a", "b"]}, {"Accept": "text/plain, application/json;q=0.9"}
    plain = http.post("/v1/run/form.py", data=fields, headers={"Accept": "*/*, application/json;q=0"})
    multipart = http.post("/v1/run/form.py", data=fields, files={"photo": b"x"}, headers=as_json)
    assert plain.json() == multipart.json() == fields
    assert plain.headers["content-type"] == "application/octet-stream"
    again = http.get(f"/v1/jobs/{plain.headers['edgora-job']}/result", headers=as_json)
    assert multipart.headers["content-type"] == again.headers["content-type"] == "application/json"
    assert http.post("/v1/run/own", headers=as_json).headers["content-type"] == "application/octet-stream"
    assert http.post("/v1/run/form.py", files={"stdin": (None, b"a=1")}).json() == {"a": ["1"]}
    assert http.post("/v1/run/form.py", data=fields, files={"stdin": b"x"}).status_code == 400
    assert "env=NAME=VALUE" in http.post("/v1/run/form.py?name=x").json()["fix"]


@pytest.mark.slow
def test_an_import_is_refused_unpaid_only_if_it_is_sure_to_fail(http):
    def run(script, **body):
        http.put("/v1/programs/mean.py", content=script).raise_for_status()
        return http.post("/v1/run/mean.py", **body)

    for script, status in ("import sys, numpy", 400), ("import ctypes", 400), ("print(); import numpy", 422):
        answer = run(script)
        assert (answer.status_code, answer.headers["edgora-cost-wei"] == "0") == (status, status == 400)
        assert "runtime=science" in answer.json()["fix"]
    lacking = sorted(REMOVED | ONLY_NATIVE | LEFT_OUT | ONLY_WINDOWS)
    tried = run(f"for name in {lacking}:\n try: print(__import__(name))\n except ImportError: pass")
    assert (tried.status_code, tried.text) == (200, "")
    assert run("import annotationlib, sys\nsys.exit()\nimport numpy").is_success
    assert run("import numpy, scipy", files={"file": ("numpy.py", b"raise SystemExit")}).is_success


@pytest.mark.slow
def test_the_jobs_of_other_protocols_outlive_a_gateway_too(platform, owned, http, tmp_path):
    x = {"name": "x", "shape": [1, 8], "datatype": "FP32", "data": [1] * 8}
    asked = {"/v2/models/dense.onnx/infer": {"inputs": [x]}, "/v1/embeddings": {"input": "red"}}
    with platform.runs_held(), platform.gateway(is_play=True, limit=10**18, folder=tmp_path) as first:
        first.put("/v1/programs/dense.onnx", content=small_models.dense().SerializeToString())
        for path, body in asked.items():
            first.post(path, json=body, headers={"Idempotency-Key": path, "Prefer": "respond-async"})
        platform.until(lambda: len(tasks(platform, first)) >= 2)
    with platform.gateway(is_play=True, limit=10**18, folder=tmp_path) as second:
        for path, body in asked.items():
            answer = second.post(path, json=body, headers={"Idempotency-Key": path}).raise_for_status()
            assert answer.json() == http.post(path, json=body).json()
        assert charged(platform, address(second)) == billed(second)


@pytest.mark.slow
def test_an_uploaded_model_cannot_name_files_of_this_machine(http, owned):
    model = onnx.load(owned / "tokens/model.onnx", load_external_data=False)
    weights = owned / "tokens/model.onnx.data"
    for location in (str(weights), f"../../..{weights}", weights.name):
        for tensor in model.graph.initializer:
            for entry in tensor.external_data:
                entry.value = location if entry.key == "location" else entry.value
        refused = http.put("/v1/programs/theirs.onnx", content=model.SerializeToString())
        assert (refused.status_code, refused.json()["field"]) == (400, "model")
        assert "edgora-gateway" not in refused.text
    for name in (str(owned / "tokens"), str(folder_for(*DEFAULTS["embed"][:2])), "intfloat/e5-small-v2"):
        assert http.post("/v1/embeddings", json={"model": name, "input": "red"}).status_code == 404


@pytest.mark.slow
def test_ready_models_take_photos_and_lines(http, platform, tmp_path):
    answer = http.post("/v1/run/classify?top=2", content=picture("blue"))
    assert (answer.json()[0]["label"], len(answer.json()), answer.headers["edgora-runtime"]) == ("blue", 2, "sandbox")
    assert verify(tmp_path, platform, http.get(f"/v1/jobs/{answer.headers['edgora-job']}/proof").content) == 0
    (box,) = http.post("/v1/run/detect?threshold=0.5", content=picture("red")).json()
    assert (box["label"], box["right"], box["bottom"]) == ("red", 60, 40)
    answer = http.post("/v1/run/embed", content="red red\r\nblue sky\r\n".encode("utf-16"))
    assert answer.json() == [[0, 2, 0, 0], [1, 0, 0, 1]]
    assert verify(tmp_path, platform, http.get(f"/v1/jobs/{answer.headers['edgora-job']}/proof").content) == 0


@pytest.mark.slow
def test_bad_input_for_a_model_costs_nothing(http):
    before = spent(http)
    row = [0] * 8
    for body in ({"z": [row]}, {"x": row}, {"x": [row, [0]]}, {"x": [[None] * 8]}, {"x": [["1"] * 8]}, [row]):
        assert http.post("/v1/run/dense.onnx", json=body).status_code == 400, body
    for name, body in (
        ("dense.onnx", b'{"x":' + b"[" * 10**5),
        ("tokens", b'{"ids":[[1.5]],"mask":[[1]]}'),
        ("embed", b""),
        ("embed", b"red " * 17),
    ):
        assert http.post(f"/v1/run/{name}", content=body).status_code == 400, name
    for query in ("top=many", "top=0", "model=elsewhere"):
        assert http.post(f"/v1/run/classify?{query}", content=picture("red")).status_code == 400, query
    x = {"name": "x", "shape": [1, 8], "datatype": "FP32", "data": row}
    for change in ({"shape": [2**40, 8]}, {"datatype": "FP8"}, {"parameters": {"binary_data_size": 2**40}}):
        answer = http.post("/v2/models/dense.onnx/infer", json={"inputs": [{**x, **change}]})
        assert (answer.status_code, list(answer.json())) == (400, ["error"]), change
    assert spent(http) <= before


@pytest.mark.slow
@pytest.mark.parametrize("binary", [True, False])
def test_tritons_client_gets_what_onnxruntime_computes(server, binary):
    arrays = small_models.sample(small_models.tokens(), tokens=3)
    inputs = [
        triton.InferInput(name, array.shape, np_to_triton_dtype(array.dtype)).set_data_from_numpy(array, binary)
        for name, array in arrays.items()
    ]
    outputs = None if binary else [triton.InferRequestedOutput("count", False), triton.InferRequestedOutput("vectors")]
    result = server.infer("tokens", inputs, model_version="1", outputs=outputs, request_id="mine")
    assert result.get_response()["id"] == "mine"
    assert ("data" in result.get_output("count")) != binary
    for name, expected in small_models.reference(small_models.tokens(), arrays).items():
        assert result.as_numpy(name).dtype == expected.dtype
        np.testing.assert_allclose(result.as_numpy(name), expected, atol=1e-4)


@pytest.mark.slow
def test_tritons_client_learns_about_models_and_errors(server):
    assert [server.is_server_live(), server.is_server_ready(), server.is_model_ready("dense.onnx")] == [True] * 3
    assert [server.is_model_ready("sobel"), server.is_model_ready("dense.onnx", "2")] == [False] * 2
    assert "binary_tensor_data" in server.get_server_metadata()["extensions"]
    assert server.get_model_metadata("dense.onnx")["inputs"] == [{"name": "x", "datatype": "FP32", "shape": [-1, 8]}]
    wrong = triton.InferInput("x", [1, 7], "FP32").set_data_from_numpy(np.ones((1, 7), np.float32))
    with pytest.raises(InferenceServerException, match=r"has the shape \[1, 7\]"):
        server.infer("dense.onnx", [wrong])


@pytest.mark.slow
def test_openais_client_gets_embeddings_with_the_token_as_its_key(platform, owned):
    with platform.gateway(token=TOKEN) as http, openai.OpenAI(base_url=f"{url_of(http)}/v1", api_key=TOKEN) as client:
        answer = client.embeddings.create(model="embed", input=["green", "red or red"])
        assert [(item.index, item.embedding) for item in answer.data] == [(0, [0, 0, 1, 0]), (1, [1, 2, 0, 0])]
        assert answer.usage.total_tokens == 4
        (item,) = client.embeddings.create(model="embed", input="blue", encoding_format="float").data
        assert item.embedding == [0, 0, 0, 1]
        assert [model.id for model in client.models.list()] == ["embed"]
        with pytest.raises(openai.NotFoundError, match="name one of embed"):
            client.embeddings.create(model="text-embedding-3-small", input="red")
        with pytest.raises(openai.BadRequestError, match=r"text 0 .* has 17 tokens.* reads 16 tokens.*extra_body"):
            client.embeddings.create(model="embed", input="red " * 17)
        (item,) = client.embeddings.create(model="embed", input="red " * 17, extra_body={"truncate": True}).data
        assert item.embedding == [0, 16, 0, 0]
        with pytest.raises(openai.BadRequestError, match="send texts"):
            client.embeddings.create(model="embed", input=[[1, 2]])
        with pytest.raises(openai.AuthenticationError):
            client.with_options(api_key="wrong").models.list()


@pytest.mark.slow
def test_openais_client_does_not_send_a_cancelled_job_again(platform, owned):
    with (
        platform.gateway(is_play=True) as http,
        openai.OpenAI(base_url=f"{url_of(http)}/v1", api_key="none") as client,
        ThreadPoolExecutor(1) as pool,
    ):
        with requests_held(platform, "/v1/inputs") as release:
            asked = pool.submit(client.embeddings.create, model="embed", input="red")
            (job,) = platform.until(lambda: http.get("/v1/jobs").json())
            assert http.post(f"/v1/jobs/{job['id']}/cancel").json()["state"] == "cancelled"
            release()
        with pytest.raises(openai.ConflictError, match="cancelled"):
            asked.result()
        assert len(http.get("/v1/jobs").json()) == 1


@pytest.mark.slow
def test_the_limit_holds_for_models(platform, owned):
    with platform.gateway(limit=1000) as http:
        for answer in (http.post("/v1/run/classify", content=jpeg()), http.post("/v1/embeddings", json={"input": "a"})):
            assert answer.status_code == 402
        assert platform.get(f"/v1/tasks?ue={http.get('/v1/budget').json()['address']}").json()["items"] == []


@pytest.mark.slow
def test_the_page_of_the_manual(http, tmp_path, capsys):
    (tmp_path / "count.py").write_text(COUNT)
    (tmp_path / "notes.txt").write_text("one two\nthree\n")
    small_models.save(small_models.dense(), tmp_path / "dense.onnx")
    lines = blocks("docs/gateway.md", "sh")[2].replace(URL_IN_THE_MANUAL, url_of(http)).splitlines()
    said = [subprocess.check_output([*shlex.split(line), "-fsS"], cwd=tmp_path, text=True) for line in lines]
    assert said[1:3] == ["3 words\n"] * 2
    assert said[4].startswith('{"y":[[')
    for program in blocks("docs/gateway.md", "python"):
        exec(program.replace("127.0.0.1:8070", url_of(http).removeprefix("http://")), {})
    assert capsys.readouterr().out == "(1, 4)\n2\n"


EXAMPLES = {
    "edges.sh": (["photo.jpg"], r"(?s).*"),
    "job.sh": (["notes.txt"], r"3 red\n2 green\n1 blue\n"),
    "blur.py": (["photo.jpg"], r"blurred.png, for [\d,]+ gwei\n"),
    "primes.py": ([], r"9592\n"),
    "what_is_this.py": (["green.jpg"], r" *\d+%  green\n.*\n.*\n"),
    "search.py": (["is it blue", "red", "blue blue", "green"], r"blue blue\n"),
}


def test_every_example_is_listed_and_run():
    files = {path.name for path in (ROOT / "examples").glob("*.*")} - {"README.md"}
    assert (
        files
        == EXAMPLES.keys()
        == set(re.findall(r" examples/(\w+\.\w+)", (ROOT / "examples" / "README.md").read_text()))
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example(name, platform, http, owned, tmp_path, monkeypatch, capfd):
    (tmp_path / "photo.jpg").write_bytes(jpeg())
    (tmp_path / "green.jpg").write_bytes(picture("green"))
    (tmp_path / "notes.txt").write_text("Red green red\nblue green red\n")
    if not (key := owned / "home/ue.key").exists():
        platform.wallet().save(key)
    env = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "EDGORA_HOME": str(key.parent),
        "EDGORA_NODE": platform.urls[0],
        "GATEWAY": url_of(http),
    }
    arguments, printed = EXAMPLES[name]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", [str(ROOT / "examples" / name), *arguments])
    with mock.patch.dict(os.environ, env):
        if name.endswith(".sh"):
            subprocess.run(["sh", *sys.argv], check=True)
        else:
            runpy.run_path(sys.argv[0], run_name="__main__")
    assert re.fullmatch(printed, capfd.readouterr().out)
    if name == "edges.sh":
        assert_edges(jpeg(), (tmp_path / "edges.png").read_bytes())


@pytest.mark.slow
def test_models_answer_in_a_channel_what_they_answer_as_tasks(http):
    (name, rows), *_ = small_models.sample(small_models.dense()).items()
    tensor = {"name": name, "shape": rows.shape, "datatype": "FP32", "data": rows.ravel().tolist()}
    for path, body in (
        ("/v1/run/classify", {"content": picture("blue")}),
        ("/v1/run/detect", {"content": picture("red")}),
        ("/v1/embeddings", {"json": {"model": "embed", "input": ["red red", "blue sky"]}}),
        ("/v2/models/dense.onnx/infer", {"json": {"inputs": [tensor]}}),
    ):
        answers = [http.post(path, params={"channel": asks}, **body) for asks in (False, True, True)]
        assert [(one.status_code, one.json()) for one in answers] == [(200, answers[0].json())] * 3
        task, first, second = (http.get(f"/v1/jobs/{one.headers['Edgora-Job']}").json()["tasks"] for one in answers)
        assert task != first == second


@pytest.mark.slow
def test_a_limit_is_obeyed_or_refused_wherever_it_stands(http):
    x = {"name": "x", "shape": [1, 8], "datatype": "FP32", "data": [0] * 8}
    for path, body in (("/v2/models/dense.onnx/infer", {"inputs": [x]}), ("/v1/embeddings", {"input": "red"})):
        for query, more, said in (
            ("max-cost=1wei", {}, "write max_cost"),
            ("dedline=1", {}, "write deadline"),
            ("max_cost=1wei&max_cost=1ether", {}, "give it once"),
            ("max_cost=1ether", {"max_cost": "1wei"}, "give it once"),
            ("", {"maxCost": "1wei"}, "write max_cost"),
            ("", {"budget": 1}, "looks like a limit"),
            ("", {"max_fee": 1}, "looks like a limit"),
            ("", {"max_cost": "1wei"}, "1 wei"),
            ("", {"parameters": {"max_cost": "1wei"}}, "1 wei"),
        ):
            answer = http.post(f"{path}?{query}", json=body | more)
            assert (answer.status_code, answer.headers["edgora-cost-wei"]) == (400, "0")
            assert said in answer.text
        harmless = {"delimiter": ",", "channels": 3, "metadata": {"cost_center": "a", "channel": "slack"}}
        assert http.post(path, json=body | harmless).headers["edgora-ignored"] == "delimiter, channels, metadata"
        answer = http.post(f"{path}?api-version=1", json=body | {"user": "me", "parameters": {"größe": 1}})
        assert (answer.status_code, answer.headers["edgora-ignored"]) == (
            200,
            "api-version, user, parameters.gr%C3%B6%C3%9Fe",
        )
    assert http.post("/v1/run/embed?max_cost=1wei&max_cost=1ether", content="red").status_code == 400


@pytest.mark.slow
def test_embeddings_take_other_servers_fields_and_tell_what_is_cut(http):
    body = {"model": DEFAULTS["embed"].name, "input": ["red", "blue " * 17], "dimensions": 4, "truncate": True}
    answer = http.post("/v1/embeddings", json=body | {"prompt": "green "})
    assert [(one["embedding"], "truncated" in one) for one in answer.json()["data"]] == [
        ([0, 1, 1, 0], False),
        ([0, 0, 1, 15], True),
    ]
    assert answer.headers["edgora-truncated"] == "1"
    assert http.post("/v1/embeddings", json=body | {"normalize": True}).json()["data"][1]["embedding"] == [0, 0, 0, 1]
    for name, value in (
        ("truncate", None),
        ("truncate", False),
        ("truncate", "NONE"),
        ("dimensions", 2),
        ("output_dtype", "int8"),
        ("prompt_name", "query"),
    ):
        refused = http.post("/v1/embeddings", json=body | {name: value})
        assert (refused.json()["error"]["param"], refused.headers["edgora-cost-wei"]) == (name, "0")
    assert "no such path" in http.post("/v1/images/generations").json()["error"]["message"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "start", "item", "said"),
    [
        ("/v1/embeddings", b'{"input": [', b'"a",', "at most 2,048 texts"),
        ("/v1/embeddings", b'{"input": [[', b"17,", "check_embedding_ctx_length"),
        ("/v1/embeddings", b'{"input": "a", ', b'"b": 1,', "values"),
        ("/v1/run/embed", b"[", b'"a",', "at most 2,048 texts"),
        ("/v1/run/embed", b"", b"ab\r", "at most 2,048 texts"),
        ("/v1/chat/completions", b'{"messages": [', b"{},", "shorter conversation"),
    ],
)
def test_too_many_values_are_refused_unparsed(http, path, start, item, said):
    before = spent(http)
    refused = http.post(path, content=start + item * 500_000)  # a parser would say that it ends early
    assert (refused.status_code, said in refused.text) == (413, True)
    assert spent(http) <= before


@pytest.mark.slow
def test_the_marks_inside_a_text_are_no_values(http):
    texts = ["red \\", 'blue ",[{' * 70_000]
    assert len(http.post("/v1/embeddings", json={"input": texts, "truncate": True}).json()["data"]) == 2
    assert len(http.post("/v1/run/embed?truncate=true", json=texts).json()) == 2


@pytest.mark.slow
def test_json_is_never_embedded_as_a_text(http):
    assert http.post("/v1/run/embed", content='["red", "blue\\nblue"]').json() == [[0, 1, 0, 0], [0, 0, 0, 2]]
    assert http.post("/v1/run/embed", content="[1] red").json() == [[3, 1, 0, 0]]
    for body in ('{"input": "red"}', '["red", 1]', '["red",', "[]"):
        assert http.post("/v1/run/embed", content=body).status_code == 400, body


@pytest.mark.slow
def test_null_counts_as_absent_and_half_an_emoji_fails_no_batch(http):
    texts = ["red \ud83d", "\ude00 blue 😀", "red \\ud83d"]
    vectors = http.post("/v1/run/embed", content="red ?\n? blue 😀\nred \\ud83d").json()
    assert http.post("/v1/run/embed", content=json.dumps(texts)).json() == vectors
    answer = http.post("/v1/embeddings", content=json.dumps({"input": texts, "model": None, "truncate": None}))
    assert [row["embedding"] for row in answer.json()["data"]] == vectors
    tensor = {"shape": [1, 1], "datatype": "INT64", "data": [1], "parameters": None}
    inputs = [tensor | {"name": name} for name in ("input_ids", "attention_mask")]
    body = {"inputs": inputs, "outputs": None, "parameters": {"binary_data_output": None}}
    assert http.post("/v2/models/embed/infer", json=body).json()["outputs"][0]["data"] == [0, 1, 0, 0]


@pytest.mark.slow
def test_the_values_of_ignored_fields_are_not_counted(http):
    asked = {"inputs": [{"name": "x", "shape": [1, 8], "datatype": "FP32", "data": [1] * 8}]}
    rows, path = [{"id": n, "text": '"]}'} for n in range(50_000)], "/v2/models/dense.onnx/infer"
    notes = {"metadata": dict(enumerate(rows)), "parameters": {"rows": rows}}
    answer = http.post(path, json=notes | asked)
    assert (answer.json(), answer.headers["edgora-ignored"]) == (
        http.post(path, json=asked).json(),
        "metadata, parameters.rows",
    )
    assert "1 wei" in http.post(path, json=notes | asked | {"max_cost": "1wei"}).text
    assert http.post(path, json=asked | {"outputs": rows}).status_code == 413
    assert http.post(path, json=asked | {"id": rows}).status_code == 400
    text = json.dumps(asked | {"outputs": [{"name": "y"}] * 40, "rows": rows})
    assert http.post(path, content=text.replace('"outputs"', '"\\u006futputs"' + " " * 999)).status_code == 200
    assert http.post(path, content=text.removesuffix("]}") + ', "max_cost": "1wei", "more": 1]}').is_client_error


@pytest.mark.slow
@pytest.mark.parametrize("padding", ["", " " * 10**6], ids=["small", "large"])
def test_a_model_gets_its_texts_as_they_were_sent(http, padding):
    tensors = ([(name, onnx.TensorProto.STRING, ["batch"])] for name in "xy")
    model = small_models.model_of([onnx.helper.make_node("Identity", ["x"], ["y"])], *tensors)
    http.put("/v1/programs/echo.onnx", content=model.SerializeToString()).raise_for_status()
    texts = ["", "größe ", "猫" * 300, '"],', "NaN"] * 10
    assert http.post("/v1/run/echo.onnx", content=json.dumps({"x": texts}) + padding).json() == {"y": texts}
    assert "has a NUL" in http.post("/v1/run/echo.onnx", content=json.dumps({"x": [*texts, "a\0"]}) + padding).text


@pytest.mark.slow
def test_numbers_that_json_lacks_are_told_apart(http, server):
    tensors = ([(name, small_models.FLOAT, ["batch"])] for name in "xy")
    model = small_models.model_of([onnx.helper.make_node("Log", ["x"], ["y"])], *tensors)
    http.put("/v1/programs/log.onnx", content=model.SerializeToString()).raise_for_status()
    assert http.post("/v1/run/log.onnx", json={"x": [0, -1, "Infinity", 1]}).json() == {
        "y": ["-Infinity", "NaN", "Infinity", 0]
    }
    assert "too large for float32" in http.post("/v1/run/log.onnx", json={"x": [1e39]}).text
    x = triton.InferInput("x", [3], "FP32").set_data_from_numpy(np.array([0, -1, 1], "f"))
    answer = server.infer("log.onnx", [x], outputs=[triton.InferRequestedOutput("y", False)])
    np.testing.assert_array_equal(answer.as_numpy("y"), [-np.inf, np.nan, 0])


@pytest.mark.slow
def test_tritons_client_gets_a_configuration_and_an_index(server):
    assert server.get_model_config("dense.onnx")["output"] == [{"name": "y", "data_type": "TYPE_FP32", "dims": [-1, 4]}]
    assert {"name": "tokens", "version": "1", "state": "READY"} in server.get_model_repository_index()
    with pytest.raises(InferenceServerException, match="DELETE /v1/programs"):
        server.unload_model("dense.onnx")


@pytest.mark.slow
def test_a_model_of_two_files_never_runs_with_the_weights_of_another_upload(http, tmp_path):
    x = np.ones((1, 8), "f")
    for seed, meanwhile in ((1, 404), (2, 409)):
        path = small_models.save(small_models.dense(seed=seed), tmp_path / f"{seed}/two.onnx", external=True)
        assert "upload that first" in http.put("/v1/programs/two.onnx", content=path.read_bytes()).text
        http.put("/v1/programs/two.onnx.data", content=Path(f"{path}.data").read_bytes()).raise_for_status()
        assert http.post("/v1/run/two.onnx", json={"x": x.tolist()}).status_code == meanwhile
        http.put("/v1/programs/two.onnx", content=path.read_bytes()).raise_for_status()
        answer = http.post("/v1/run/two.onnx", json={"x": x.tolist()}).json()
        np.testing.assert_allclose(answer["y"], small_models.reference(path, {"x": x})["y"], atol=1e-4)


@pytest.mark.slow
def test_offered_folders_answer_an_app_for_texts_and_photos_with_their_newest_weights(platform, owned, tmp_path):
    mine, dense, app = saved_models.embedder(tmp_path / "mine"), tmp_path / "dense.onnx", "app://notes.example"
    offered = {"mine": mine, "embed": mine, "light": saved_models.classifier(tmp_path / "light")}
    with platform.gateway(
        offered=offered | {"dense": small_models.save(small_models.dense(), dense)}, origins=(app,)
    ) as http:
        for seed in (1, 2):
            saved_models.embedder(mine, seed=seed)
            answer = http.post("/v1/embeddings", json={"model": "mine", "input": "red"}, headers={"Origin": app})
            np.testing.assert_allclose(
                answer.json()["data"][0]["embedding"], saved_models.embed(mine, "red"), atol=1e-4
            )
            small_models.save(small_models.dense(seed=seed), dense)
            expected = small_models.reference(dense, {"x": np.ones((1, 8), "f")})["y"]
            np.testing.assert_allclose(
                http.post("/v1/run/dense", json={"x": [[1] * 8]}).json()["y"], expected, atol=1e-4
            )
        assert "Inference-Header-Content-Length" in answer.headers["access-control-expose-headers"]
        assert http.post("/v1/run/light", content=picture("white")).json()[0]["label"] == "LABEL_0"
        assert http.get("/v2/models/mine").json()["outputs"][0]["name"] == "last_hidden_state"
        assert http.post("/v1/embeddings", json={"model": DEFAULTS["embed"].name, "input": "red"}).status_code == 404


@pytest.mark.slow
def test_long_arrays_reach_a_model_by_both_protocols(http):
    tensors = ([(name, small_models.FLOAT, ["batch", 2])] for name in "xy")
    model = small_models.model_of([onnx.helper.make_node("Neg", ["x"], ["y"])], *tensors)
    http.put("/v1/programs/neg.onnx", content=model.SerializeToString()).raise_for_status()
    x = np.arange(140_000).reshape(-1, 2) + 0.5
    assert http.post("/v1/run/neg.onnx", json={"x": x.tolist()}).json() == {"y": (-x).tolist()}
    tensor = {"name": "x", "datatype": "FP32", "shape": x.shape, "data": x.reshape(-1).tolist()}
    answer = http.post("/v2/models/neg.onnx/infer", json={"inputs": [tensor], "metadata": tensor["data"]})
    assert answer.json()["outputs"][0]["data"] == (-x).reshape(-1).tolist()
    before = spent(http)
    for path, body, said in (
        ("/v1/run/neg.onnx", {"x": tensor["data"]}, "has the shape [140000]"),
        ("/v1/run/neg.onnx", {"z": x.tolist()}, "no input 'z'"),
        ("/v2/models/neg.onnx/infer", {"inputs": [tensor | {"shape": [3, 2]}]}, "has 140,000 elements"),
        ("/v2/models/neg.onnx/infer", {"inputs": [tensor | {"datatype": "BYTES"}]}, "no input 'x' of BYTES"),
        ("/v2/models/neg.onnx/infer", {"inputs": [{}] * 400_000}, "more than 65,536 values"),
    ):
        assert said in http.post(path, json=body).text
    assert spent(http) == before
