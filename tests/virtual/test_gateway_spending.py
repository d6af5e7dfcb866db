"""A gateway's limit covers all its starts, and a full disk loses nothing that was paid."""

import errno
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from edgora.client import Journal
from edgora.client.tools import DiskFull
from virtual.test_gateway import charged, settled_budget, wait_until_ordered
from virtual.test_gateway_jobs import ASYNC, MATMUL, address, keyed, product, requests_held, tasks


@pytest.mark.slow
def test_a_restart_does_not_renew_the_limit(platform, tmp_path):
    def gateway(limit):
        return platform.gateway(is_play=True, folder=tmp_path, limit=limit)

    with gateway(10**16) as http:
        http.post(MATMUL, content=product(1)).raise_for_status()
        spent = int(settled_budget(platform, http)["spent_wei"])
    for limit in (spent, spent - 1):
        with gateway(limit) as http:
            answer, money = http.post(MATMUL, content=product(2)), http.get("/v1/budget").json()
            assert (answer.status_code, "higher --limit" in answer.json()["fix"]) == (402, True)
            assert (int(money["spent_wei"]), money["left_wei"]) == (spent, "0")
    with gateway(10**16) as http:
        http.post(MATMUL, content=product(2)).raise_for_status()
        assert int(settled_budget(platform, http)["spent_wei"]) == charged(platform, address(http)) > spent > 0


def test_the_tasks_of_a_killed_gateway_count_once(platform, tmp_path):
    async def copy_as_a_kill_leaves_it():
        shutil.copytree(tmp_path / "running", tmp_path / "killed")

    with platform.runs_held(), platform.gateway(is_play=True, folder=tmp_path / "running") as http:
        job = http.post(MATMUL, content=product(1), headers=ASYNC).json()
        wait_until_ordered(http, job)
        platform.run(copy_as_a_kill_leaves_it())
    with platform.gateway(is_play=True, folder=tmp_path / "killed") as http:
        assert http.get(f"/v1/jobs/{job['id']}/result").json()["c"] == [[3.0]]
        assert int(settled_budget(platform, http)["spent_wei"]) == charged(platform, address(http)) > 0


@pytest.mark.slow
@pytest.mark.parametrize("has_journal", [True, False])
def test_a_task_that_a_killed_gateway_had_not_signed_holds_nothing(platform, tmp_path, has_journal):
    def kill_before_signing(journal, task, stage, fields):
        if stage == "signed":
            shutil.copytree(tmp_path / "running", tmp_path / "killed")
        write(journal, task, stage, fields)

    write = Journal.note
    with (
        mock.patch.object(Journal, "note", kill_before_signing),
        platform.gateway(is_play=True, folder=tmp_path / "running") as http,
    ):
        http.post(MATMUL, content=product(1)).raise_for_status()
    if not has_journal:  # then nothing shows that the task was not signed
        for path in (tmp_path / "killed").glob("journal.sqlite*"):
            path.unlink()
    with requests_held(platform, "/v1/"), platform.gateway(is_play=True, folder=tmp_path / "killed") as http:
        money = http.get("/v1/budget").json()
        assert (money["held_wei"] == "0", money["spent_wei"]) == (has_journal, "0")


def test_a_nearly_full_disk_refuses_before_anything_is_paid(platform, tmp_path, monkeypatch):
    with platform.gateway(is_play=True, folder=tmp_path) as http:
        with monkeypatch.context() as patch:
            patch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=2**20))
            assert http.post(MATMUL, content=product(3), headers=keyed("a")).status_code == 507
        assert tasks(platform, http) == []
        assert http.post(MATMUL, content=product(3), headers=keyed("a")).json()["c"] == [[9.0]]


@contextmanager
def results_do_not_fit(code=errno.ENOSPC):
    def write_unless_result(path, content):
        if "spool" in path.parts:
            write(path, content[:1])
            raise OSError(code, os.strerror(code))
        return write(path, content)

    write = Path.write_bytes
    with mock.patch.object(Path, "write_bytes", write_unless_result):
        yield


def test_the_same_key_gets_a_paid_result_that_did_not_fit(platform, tmp_path):
    with platform.gateway(is_play=True, folder=tmp_path) as http:
        with results_do_not_fit():
            answers = [http.post(MATMUL, content=product(3), headers=keyed("a")) for _ in range(2)]
            assert [(answer.status_code, "No space left" in answer.text) for answer in answers] == [(507, True)] * 2
        assert http.post(MATMUL, content=product(3), headers=keyed("a")).json()["c"] == [[9.0]]
        assert http.get(f"{answers[0].headers['Location']}/proof").json()["task"] == tasks(platform, http)[0]["id"]
        assert len(tasks(platform, http)) == 1


def test_the_next_gateway_has_a_paid_result_that_did_not_fit(platform, tmp_path, monkeypatch):
    with results_do_not_fit(), platform.gateway(is_play=True, folder=tmp_path) as http:
        assert http.post(MATMUL, content=product(3), headers=keyed("a")).status_code == 507
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=2**20))  # too little for a new job
    with platform.gateway(is_play=True, folder=tmp_path) as http:
        assert http.post(MATMUL, content=product(3), headers=keyed("a")).json()["c"] == [[9.0]]
        assert len(tasks(platform, http)) == 1


def test_a_disk_that_is_broken_and_not_full_is_not_awaited(platform, tmp_path):
    with platform.gateway(is_play=True, folder=tmp_path) as http, results_do_not_fit(errno.EROFS):
        answer = http.post(MATMUL, content=product(3), headers=keyed("a"))
        assert (answer.status_code, "Read-only" in answer.text) == (410, True)


def test_a_caller_without_a_key_who_has_paid_waits_for_space(platform, tmp_path):
    with platform.gateway(is_play=True, folder=tmp_path) as http, ThreadPoolExecutor(1) as pool:
        with results_do_not_fit():
            asked = pool.submit(http.post, MATMUL, content=product(3))
            platform.until(lambda: "No space left" in http.get("/v1/jobs").text)
            platform.sleep(10)
            assert not asked.done()
        assert asked.result().json()["c"] == [[9.0]]
        assert len(tasks(platform, http)) == 1


def test_a_job_that_is_deleted_while_it_waits_for_space_has_no_result(platform, tmp_path):
    with platform.gateway(is_play=True, folder=tmp_path) as http, results_do_not_fit():
        job = http.post(MATMUL, content=product(3), headers=keyed("a")).headers["Location"]
        ended = http.delete(job).json()
        assert (ended["state"], ended["result"], ended["proof"]) == ("cancelled", None, None)


def test_the_same_key_gets_the_paid_result_after_the_journals_disk_was_full(platform, tmp_path, monkeypatch):
    def write_unless_delivered(journal, task, stage, *more, **options):
        if stage == "delivered":
            raise DiskFull("database or disk is full")
        return write(journal, task, stage, *more, **options)

    write = Journal.note
    with platform.gateway(is_play=True, folder=tmp_path) as http:
        with monkeypatch.context() as patch:
            patch.setattr(Journal, "note", write_unless_delivered)
            assert http.post(MATMUL, content=product(3), headers=keyed("a")).status_code == 507
        assert http.post(MATMUL, content=product(3), headers=keyed("a")).json()["c"] == [[9.0]]
        assert len(tasks(platform, http)) == 1
