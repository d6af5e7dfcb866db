"""The gateway keeps to its OpenAPI document, and to the nodes' convention for lists and errors."""

import io

import pytest

from support.checks.openapi_checks import Service, fuzz, generated_client


@pytest.fixture(scope="module")
def http(platform):
    with platform.gateway(is_play=True) as client:
        yield client


def pages(http, path, **query):
    while True:
        page = http.get(path, params=query).json()
        yield page["items"]
        if (cursor := page["cursor"]) is None:
            return
        query["cursor"] = cursor


def test_lists_have_pages_and_filters(http):
    ids = [http.post(f"/v1/run/{name}").headers["edgora-job"] for name in ("sobel", "blur", "sobel", "sobel")]
    found = [[job["id"] for job in page] for page in pages(http, "/v1/jobs", limit=2, name="sobel", state="failed")]
    assert found == [[ids[3], ids[2]], [ids[0]]]
    found = [[one["name"] for one in page] for page in pages(http, "/v1/programs", limit=4, kind="kernel")]
    assert found == [["blur", "cachemiss", "hashpuzzle", "matmul"], ["nftcheck", "sobel", "spin"]]
    for query in ("status=failed&limit=5", "state=done", "limit=0", "cursor=x"):
        refused = http.get(f"/v1/jobs?{query}")
        assert (refused.status_code, refused.json()["field"]) == (400, query.partition("=")[0])
    assert http.get("/v1/jobs?_=1").json()["field"] == "_"
    assert http.put(f"/v1/jobs/{ids[0]}").headers["allow"] == "DELETE, GET, HEAD"


def test_a_kernel_names_its_options(http):
    (radius,) = http.get("/v1/programs/blur").json()["options"]
    assert (radius["name"], radius["default"], radius["minimum"], radius["maximum"]) == ("radius", 4, 1, 64)


@pytest.mark.slow
def test_a_generated_client_runs_a_kernel_and_follows_its_job(http, tmp_path):
    with generated_client(Service(http), tmp_path) as api:
        body = api.types.File(io.BytesIO(b'{"a": [[2]], "b": [[3]]}'))
        assert b"6.0" in api.call("POST", "/v1/run/{name}", name="matmul", body=body).parsed.payload.read()
        job = api.call("POST", "/v1/run/spin", rounds=9, idempotency_key="a", prefer="respond-async").parsed
        result = api.call("GET", "/v1/jobs/{id}/result", id=job.id).parsed.payload.read()
        assert result == http.post("/v1/run/spin?rounds=9").content
        assert api.call("POST", "/v1/jobs/{id}/cancel", id=job.id).parsed.state == "succeeded"
        assert api.call("GET", "/v1/jobs", limit=1, idempotency_key="a").parsed.items[0].id == job.id
        assert api.call("GET", "/v1/jobs/{id}", id="none").parsed.code == "not_found"


@pytest.mark.slow
def test_drawn_requests_get_the_documented_answers(platform):
    with platform.gateway(limit=0) as http:  # so that no drawn kernel runs for minutes
        assert fuzz(Service(http), skip=["/v1/embeddings"]) >= 30  # its example would download a model
