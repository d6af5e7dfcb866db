"""What a gateway's folder keeps: unfetched results for their whole time, nothing damaged, and jobs that have yet to pay."""

import shutil
import socket
from contextlib import closing, contextmanager
from unittest import mock

import pytest

from edgora.client import Journal
from edgora.client.tools import bills_with_tasks
from edgora.gateway.jobs import job as job_module
from edgora.gateway.jobs import runner, store, table
from released import job_folders
from virtual.test_gateway import SHOUT, events, wait_until_ordered
from virtual.test_gateway_jobs import ASYNC, MATMUL, keyed, later, product, requests_held, tasks
from virtual.test_programs import COPY, command

RUN = "/v1/run/shout"


@pytest.fixture
def gateway(platform, tmp_path):
    return lambda folder="gateway": platform.gateway(is_play=True, folder=tmp_path / folder, offered={"shout": SHOUT})


def ended(http, key, path=RUN, **body):
    job = http.post(path, headers=keyed(key, **ASYNC), **body).json()
    list(events(http, job))
    return http.get(f"/v1/jobs/{job['id']}").json()


@contextmanager
def after(hours):
    with later(runner, hours), later(table, hours), later(job_module, hours):
        yield


def kept(http):
    return {job["idempotency_key"] for job in http.get("/v1/jobs").json()}


def zero(tmp_path, content):
    (file,) = (file for file in tmp_path.glob("gateway/spool/*/*") if file.read_bytes() == content)
    with file.open("r+b") as kept:  # a gateway that stores the job meanwhile must not find it empty
        kept.write(bytes(len(content)))


def unfetched(http):
    return {job["idempotency_key"] for job in http.get("/v1/jobs?fetched=false").json()}


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "per_job"), [("_KEPT_JOBS", 1), ("_KEPT_BYTES", 330_000)])
def test_only_fetched_results_go_before_their_time_also_after_a_restart(gateway, limit, per_job):
    body = b"x" * 300_000  # it is sent in pieces
    with gateway() as http:
        first = ended(http, "unfetched", content=body)
        http.get(first["proof"])
        assert http.get(ended(http, "fetched", content=body)["result"]).content == body.upper()
    with mock.patch.object(table, limit, per_job), gateway() as http:
        for headers in (keyed("answered"), {}):
            assert http.post(RUN, content=body, headers=headers).is_success
        ended(http, "newer", content=body)
        assert kept(http) == {"unfetched", "newer", None}
        assert http.get(first["result"]).content == body.upper()
        ended(http, "newest", content=b"x")
        assert kept(http) == {"unfetched", "newer", "newest"}, "the one that was fetched last stays"
    with after(7 * 24 + 1), gateway() as http:
        assert kept(http) == set()


@pytest.mark.slow
def test_without_room_only_callers_who_wait_are_served_and_nothing_is_lost(gateway, platform, tmp_path):
    with mock.patch.multiple(table, _UNFETCHED_BYTES=4 * 2**14, _KEPT_JOBS=1, _LOADED_JOBS=1), gateway() as http:
        sent = [http.post(RUN, content=body, headers=keyed(body, **ASYNC)) for body in "abc1e"]
        *paths, failing = (answer.headers["location"] for answer in sent[:4])
        assert (sent[4].status_code, "DELETE" in sent[4].json()["fix"]) == (507, True)
        assert http.post(f"{RUN}?wait=false", content=b"f").status_code == 507
        assert http.post(RUN, content=b"a", headers=keyed("a", **ASYNC)).status_code == 202
        assert [http.post(RUN, content=b"w", headers=keyed(key)).text for key in "vw"] == ["W", "W"]
        for answer in sent[:4]:
            list(events(http, answer.json()))
        assert unfetched(http) == set("abc1")
        http.delete(failing)
        assert [http.get(f"{path}/result").text for path in paths] == ["A", "B", "C"]
        refused = http.post(MATMUL, content=b"[", headers=keyed("e", **ASYNC)).json()
        list(events(http, refused))
        assert http.head(f"/v1/jobs/{refused['id']}").status_code == 200
        assert unfetched(http) == {"e"}, "an error waits for its caller too"
        assert http.get(f"/v1/jobs/{refused['id']}").json()["error"]
        assert unfetched(http) == set()
        assert len(list(tmp_path.glob("gateway/spool/*"))) == len(kept(http))


def test_a_range_needs_only_its_own_bytes_and_a_current_copy_none(gateway, tmp_path):
    with gateway() as http:
        result = ended(http, "a", content=b"x" * 300_000)["result"]
    (file,) = (file for file in tmp_path.glob("gateway/spool/*/*") if file.stat().st_size == 300_000)
    file.write_bytes(b"X" * 299_999 + b"!")
    with gateway() as http:
        tag = http.head(result).headers["etag"]
        for headers, status in (
            ({"Range": "bytes=65000-140000", "If-Match": tag}, 206),
            ({"Range": "bytes=-2"}, 410),
            ({}, 410),
            ({"If-None-Match": f'"other", W/{tag}'}, 304),
            ({"If-Match": '"other"'}, 412),
        ):
            assert http.get(result, headers=headers).status_code == status
        assert unfetched(http) == {"a"}


@pytest.mark.slow
def test_a_caller_that_hung_up_has_not_fetched_and_neither_has_one_that_left_a_file(gateway, platform):
    with gateway() as http:
        with platform.runs_held(), socket.create_connection(("127.0.0.1", http.base_url.port)) as caller:
            job = http.post(RUN, content=b"x", headers=keyed("hung up", **ASYNC)).json()
            caller.sendall(f"GET /v1/jobs/{job['id']}/result HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            wait_until_ordered(http, job)
        list(events(http, job))
        http.put("/v1/programs/a.wasm", content=command(COPY.replace("(call $exit (i32.const 10))", "")))
        asked = {"files": {"file": ("data/in.txt", b"rows")}, "params": {"arg": ["-n", "two words"], "env": "A=b=c"}}
        partly, wholly = (ended(http, key, "/v1/run/a.wasm", **asked) for key in ("partly", "wholly"))
        for path in (partly["result"], wholly["result"], *wholly["files"].values()):
            assert http.get(path).is_success
        assert http.post("/v1/run/a.wasm", headers=keyed("waited"), **asked).is_success
        with mock.patch.object(table, "_UNFETCHED_BYTES", 1):
            assert http.post("/v1/run/a.wasm", headers=keyed("without room"), **asked).is_success
    with gateway() as http:
        assert unfetched(http) == {"hung up", "partly", "waited"}


@pytest.mark.slow
def test_a_download_is_resumed_also_after_a_restart(gateway):
    body = b"0123456789" * 30_000
    with gateway() as http:
        begun, resumed = (ended(http, key, content=body)["result"] for key in ("begun", "resumed"))
        head = http.head(begun).headers
        assert (head["content-length"], head["accept-ranges"]) == ("300000", "bytes")
        assert http.get(begun, headers={"Range": "bytes=3-270000"}).content == body[3:270_001]
    with gateway() as http:
        for asked, start in ("7-", 7), ("-3", 299_997), ("299999-400000", 299_999), ("-400000", 0):
            part = http.get(resumed, headers={"Range": f"bytes={asked}", "If-Range": head["etag"]})
            assert (part.status_code, part.headers["content-range"]) == (206, f"bytes {start}-299999/300000")
            assert part.content == body[start:]
        for headers in {"Range": "bytes=1-2,5-"}, {"Range": "bytes=x"}, {"Range": "bytes=7-", "If-Range": '"other"'}:
            assert http.get(resumed, headers=headers).content == body
        assert http.get(begun, headers={"Range": "bytes=-8"}).content == body[-8:]
        beyond = http.get(begun, headers={"Range": "bytes=300000-"})
        assert (beyond.status_code, beyond.headers["content-range"]) == (416, "bytes */300000")
    with gateway() as http:
        assert unfetched(http) == {"begun"}


def test_a_retry_gets_its_answer_although_unfetched_results_fill_the_table(gateway):
    with mock.patch.object(table, "_KEPT_JOBS", 10):
        with gateway() as http:
            for job in [http.post(RUN, content=b"x", headers=keyed(n, **ASYNC)).json() for n in range(10)]:
                list(events(http, job))
            http.post(RUN, content=b"a", headers=keyed("a"))
        with gateway() as http:
            assert (http.post(RUN, content=b"a", headers=keyed("a")).text, len(kept(http))) == ("A", 11)


def test_damaged_results_proofs_and_uploads_are_never_used(gateway, tmp_path, caplog):
    with gateway() as http:
        http.put("/v1/programs/a.wasm", content=SHOUT.read_bytes())
        first, second = ended(http, "a", content=b"abc"), ended(http, "b", MATMUL, content=product(2))
        for content in (b"ABC", http.get(second["proof"]).content, SHOUT.read_bytes()):
            zero(tmp_path, content)
        assert http.get(first["result"]).status_code == 410
    with gateway() as http:
        assert "damaged" in http.post(RUN, content=b"abc", headers=keyed("a")).json()["detail"]
        assert [http.get(second[what]).status_code for what in ("result", "proof")] == [200, 410]
        assert http.post("/v1/run/a.wasm", content=b"x").status_code == 404
        assert "upload it again" in caplog.text


@pytest.mark.parametrize("body", [{"content": b"abc"}, {"files": {"stdin": b"abc"}}], ids=["plain", "form"])
def test_a_damaged_body_does_not_run_until_a_repeat_brings_it_anew(gateway, platform, tmp_path, body):
    with requests_held(platform, "/v1/"), gateway() as http:
        job = http.post(RUN, headers=keyed("a", **ASYNC), **body).json()
    zero(tmp_path, b"abc")
    with gateway() as http:
        assert "body is damaged" in list(events(http, job))[-1]["sentence"]
        assert tasks(platform, http) == []
        assert http.post(RUN, headers=keyed("a"), **body).text == "ABC"


@pytest.mark.slow
@pytest.mark.parametrize(("days", "end"), [(6, "succeeded"), (8, "failed")])
def test_a_job_that_signed_nothing_runs_within_its_age(gateway, platform, tmp_path, days, end):
    async def copy_as_a_kill_leaves_it():
        shutil.copytree(tmp_path / "gateway", tmp_path / "killed")

    with requests_held(platform, "/v1/"), gateway() as http:
        jobs = [http.post(path, content=b"x", headers=ASYNC).json() for path in (RUN, f"{RUN}?channel=true")]
        assert len(http.get("/v1/jobs?state=running").json()) == 2
        platform.run(copy_as_a_kill_leaves_it())
    with after(24 * days), gateway("killed") as http:
        assert [list(events(http, job))[-1]["stage"] for job in jobs] == [end, end]


def test_the_journal_names_the_jobs_that_signed_alone_or_together(gateway, platform, tmp_path):
    with platform.runs_held(), gateway() as http:
        with requests_held(platform, "/v1/") as release:
            jobs = [http.post(RUN, content=b"x", headers=ASYNC).json() for _ in range(6)]
            release()
        assert len({wait_until_ordered(http, job) for job in jobs}) < 6
    names = {job["id"] for job in jobs}
    with closing(Journal(tmp_path / "gateway/journal")) as journal:
        assert bills_with_tasks(journal, {*names, "another"}) == names


def test_a_new_key_is_flushed_to_the_disk(gateway):
    """Otherwise a power cut could keep a signed task and lose its key, and a retry would pay again."""
    statements = []

    def traced(*arguments, open_database=store.open_database):
        (database := open_database(*arguments)).set_trace_callback(statements.append)
        return database

    with mock.patch.object(store, "open_database", traced), gateway() as http:
        http.post(RUN, content=b"x", headers=keyed("a", **ASYNC))
    before = statements[: next(n for n, statement in enumerate(statements) if "INTO keys" in statement)]
    assert [statement for statement in before if "synchronous" in statement][-1].endswith("FULL")


@pytest.mark.parametrize("release", job_folders.WRITTEN_MS)
def test_a_released_folder_keeps_its_results_keys_uploads_and_waiting_jobs(gateway, tmp_path, release):
    job_folders.unpack(release, tmp_path)
    hours = (job_folders.WRITTEN_MS[release] - table.unix_ms()) // 3_600_000 + 48
    for _ in range(2):  # the second start reads what the first has written
        with after(hours), gateway() as http:
            assert http.post(f"{RUN}.wasm", content=b"abc", headers=keyed("answered")).text == "ABC"
            assert http.post(MATMUL, content=product(2), headers=keyed("unfetched")).json()["c"] == [[6]]
            assert http.post(f"{RUN}.wasm", content=b"late", headers=keyed("unsigned")).text == "LATE"
            assert http.get("/v1/programs/shout.wasm").is_success
            assert [len(job["tasks"]) for job in http.get("/v1/jobs").json()] == [1, 1, 1]
